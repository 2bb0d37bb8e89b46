"""Conditional reads (RFC 9110): an answer's `ETag`, and 304 for a caller who has that answer."""

from __future__ import annotations

import hashlib

from starlette.requests import Request
from starlette.responses import Response


def unless_known(request: Request, answer: Response) -> Response:
    """Give an answer its `ETag`; drop its body if the header `If-None-Match` names that."""
    tag = f'"{hashlib.blake2b(answer.body, digest_size=12).hexdigest()}"'
    answer.headers["etag"] = tag
    known = {each.strip() for each in request.headers.get("if-none-match", "").split(",")}
    if not known & {tag, f"W/{tag}", "*"}:
        return answer
    bare = Response(status_code=304, headers=answer.headers)
    del bare.headers["content-type"], bare.headers["content-length"]
    return bare
