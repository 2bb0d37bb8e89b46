"""Links between the pages of a list: the header `Link` (RFC 8288)."""

from collections.abc import Sequence
from urllib.parse import urlencode

from starlette.requests import Request


def next_page(
    request: Request, limit: int, ids: Sequence[int | str], parameter: str = "after"
) -> dict[str, str]:
    """Return the header that links to the next page; no header if this page is not full.

    Args:
        request: the request for this page.
        limit: the number of items on a full page.
        ids: the sort key of each item on this page; the next page starts after the last.
        parameter: the parameter that says where a page starts.
    """
    if len(ids) < limit:
        return {}
    query = [pair for pair in request.query_params.multi_items() if pair[0] != parameter]
    address = f"{request.url.path}?{urlencode([*query, (parameter, ids[-1])])}"
    return {"link": f'<{address}>; rel="next"'}
