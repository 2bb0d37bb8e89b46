"""Conditional requests (RFC 9110): the `ETag` header, and 304 for a caller that is up to date."""

import hashlib

from starlette.requests import Request
from starlette.responses import Response


def conditional_response(request: Request, response: Response) -> Response:
    """Add an `ETag` to a response, and return 304 instead if `If-None-Match` matches it."""
    tag = f'"{hashlib.blake2b(response.body, digest_size=12).hexdigest()}"'
    response.headers["etag"] = tag
    cached_tags = {value.strip() for value in request.headers.get("if-none-match", "").split(",")}
    if not cached_tags & {tag, f"W/{tag}", "*"}:
        return response
    not_modified = Response(status_code=304, headers=response.headers)
    del not_modified.headers["content-type"], not_modified.headers["content-length"]
    return not_modified
