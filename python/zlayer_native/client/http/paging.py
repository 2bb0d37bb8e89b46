"""Reading of the API's lists, which come in pages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

_Id = TypeVar("_Id", int, str)

#: Items of one page, as many as the API gives at once.
PAGE_MAX = 1000


def read_list(
    api: Api,
    path: str,
    query: Mapping[str, str | int | list[str]],
    *,
    first: _Id,
    id_of: Callable[[Any], _Id],
    limit: int | None = None,
) -> dict[str, Any]:
    """Read a list in order of id, as one answer of the API: all pages, or the first `limit` items.

    Args:
        api: the API.
        path: path of the list.
        query: what to select.
        first: what comes before every id.
        id_of: returns the id of an item.
        limit: the most items; None for all.

    Raises:
        ApiError: the pages do not advance.
    """
    items: list[Any] = []
    published: dict[str, Any] = {}
    after = first
    while True:
        size = PAGE_MAX if limit is None else min(PAGE_MAX, limit - len(items))
        page = api.get(path, {"after": after, "limit": size, **query})
        items += page["items"]
        published |= page.get("published", {})  # Of services, by name.
        is_cut = page["items"] and page.get("more")  # It has reached its limit in bytes.
        if (len(page["items"]) < size and not is_cut) or len(items) == limit:
            return {**page, "items": items[:limit]} | (
                {"published": published} if published else {}
            )
        last = id_of(page["items"][-1])
        if last <= after:  # Pages that do not advance would go on for ever.
            raise ApiError(
                f"the server keeps returning the same page of {path}", code="not_our_api"
            )
        after = last
