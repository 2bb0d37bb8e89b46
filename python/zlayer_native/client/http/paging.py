"""Reads the API's paginated lists."""

from collections.abc import Callable
from typing import TypedDict, cast

from zlayer_native.client.generated import paths
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
lazy from zlayer_native.client.generated.documents import JobsListed, QueueView, ServicesListed
lazy from zlayer_native.model.jobs.queue import merge_pages, page_windows

#: Maximum number of items that the API returns in one page.
PAGE_MAX = 1000


class Page[Item](TypedDict):
    """Any response that has a list of items."""

    items: list[Item]


class _AnyPage(Page[object], total=False):
    more: bool
    #: Only the list of services has this field.
    published: dict[str, object]


def read_list[Id: (int, str), Response](
    path: str,
    read_page: Callable[[Id, int], Response],
    *,
    first: Id,
    last_id: Callable[[Response], Id],
    limit: int | None = None,
) -> Response:
    """Read a list in order of id, and merge its pages into one response.

    Args:
        path: path of the list, for the error message.
        read_page: requests a page, given the id to start after and the page size.
        first: a value that sorts before every id.
        last_id: returns the id of a page's last item.
        limit: maximum number of items; None for all.

    Raises:
        ApiError: the pages do not advance.
    """
    items: list[object] = []
    published: dict[str, object] = {}
    after = first
    while True:
        size = PAGE_MAX if limit is None else min(PAGE_MAX, limit - len(items))
        response = read_page(after, size)
        page = cast("_AnyPage", response)
        items += page["items"]
        published |= page.get("published", {})
        # The server ends a page early if the page reaches its size limit in bytes.
        is_truncated = page["items"] and page.get("more")
        if (len(page["items"]) < size and not is_truncated) or len(items) == limit:
            merged = {**page, "items": items[:limit]}
            if published:
                merged["published"] = published
            return cast("Response", merged)
        last = last_id(response)
        if last <= after:
            raise ApiError(
                f"the server keeps returning the same page of {path}", code="not_our_api"
            )
        after = last


def list_services(api: Api, limit: int | None = None, all_projects: bool = False) -> ServicesListed:
    """List all services, or the first `limit`, in order of name."""
    return read_list(
        paths.SERVICES,
        lambda after, size: api.services_index(after=after, limit=size, all_projects=all_projects),
        first="",
        last_id=lambda page: page["items"][-1]["name"],
        limit=limit,
    )


def list_jobs(api: Api, limit: int | None = None, all_projects: bool = False) -> JobsListed:
    """List all jobs, or the first `limit`, in order of name."""
    return read_list(
        paths.JOBS,
        lambda after, size: api.jobs_index(after=after, limit=size, all_projects=all_projects),
        first="",
        last_id=lambda page: page["items"][-1]["name"],
        limit=limit,
    )


def read_queue(
    api: Api, limit: int | None = None, *, owner: str = "", waiting: bool = False
) -> QueueView:
    """Read the whole queue, or its first `limit` entries, as one response."""
    pages: list[QueueView] = []
    for window in page_windows(pages, limit):
        offset, size = window["offset"], window["limit"]
        pages.append(api.queue_queue(owner=owner, waiting=waiting, offset=offset, limit=size))
    return cast("QueueView", merge_pages(pages))
