"""Links between the pages of a list: the header `Link` (RFC 8288)."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import urlencode

from starlette.requests import Request


def next_page(
    request: Request, limit: int, ids: Sequence[int | str], parameter: str = "after"
) -> dict[str, str]:
    """Return the header that leads to the next page; none if this one is not full.

    Args:
        request: asks for this page.
        limit: items of a full page.
        ids: where each item of this page stands in the list; the next page begins at the last one.
        parameter: the parameter that says where a page begins.
    """
    if len(ids) < limit:
        return {}
    query = [each for each in request.query_params.multi_items() if each[0] != parameter]
    address = f"{request.url.path}?{urlencode([*query, (parameter, ids[-1])])}"
    return {"link": f'<{address}>; rel="next"'}
