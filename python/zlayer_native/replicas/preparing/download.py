"""Downloads an artifact from a URL, resuming after interruptions. Runs in the helper process."""

import hashlib
import http.client
from collections.abc import Iterable
from http import HTTPStatus
from io import BufferedIOBase
from pathlib import Path
from typing import IO, cast
from urllib.parse import urlsplit

import urllib3

from zlayer_native.replicas.preparing import formats
from zlayer_native.replicas.preparing.failure import Blame, Failure
from zlayer_native.replicas.preparing.http_get import cause, get, shown
from zlayer_native.system.network.proxies import find_proxy

_CHUNK_BYTES = 1 << 20
#: HTTP statuses that may not recur on a later attempt or another node.
_TRANSIENT_STATUSES = (407, 408, 416, 421, 425, 429)


def download(url: str, sha256: str, path: str, max_bytes: int) -> None:
    """Download `url` to `PATH.part`, and rename it to `path` if its hash matches."""
    part = Path(f"{path}.part")
    part.touch(0o600)
    with part.open("r+b") as file:
        if _hash(file) != sha256:
            try:
                with _open(url, part, file.tell()) as response:
                    blame = _blame_for_content(response)
                    if response.status != HTTPStatus.PARTIAL_CONTENT:
                        file.truncate(file.seek(0))
                    chunks = iter(lambda: response.read1(_CHUNK_BYTES, decode_content=False), b"")
                    is_large = file.tell() + (response.length_remaining or 0) > max_bytes
                    is_large = is_large or not _write(chunks, file, max_bytes)
            except urllib3.exceptions.HTTPError as error:
                message = f"the download of {shown(url)} was interrupted: {cause(error)}"
                raise Failure(message, "node") from None
            if is_large:
                part.unlink()
                limit = f"{max_bytes} bytes (services.max_unpacked_size)"
                raise Failure(f"{shown(url)} is larger than {limit}", "version")
            if (actual := _hash(file)) != sha256:
                part.unlink()
                # The expected hash may be that of the file before a server or a proxy compressed
                # it.
                if "Content-Encoding" not in response.headers or not _decode(
                    file, part, sha256, max_bytes
                ):
                    raise Failure(f"{shown(url)} has the SHA-256 {actual}, not {sha256}", blame)
    part.rename(path)


def _hash(file: IO[bytes]) -> str:
    file.seek(0)
    return hashlib.file_digest(cast("BufferedIOBase", file), "sha256").hexdigest()


def _write(chunks: Iterable[bytes], file: IO[bytes], max_bytes: int) -> bool:
    """Append to a file; return whether it stays within `max_bytes`."""
    return all(file.write(chunk) and file.tell() <= max_bytes for chunk in chunks)


def _decode(file: IO[bytes], target: Path, sha256: str, max_bytes: int) -> bool:
    """Decompress a file into `target`, which is kept only if its hash matches."""
    target.touch(0o600)
    try:
        with formats.decompressed(file) as stream, target.open("r+b") as plain:
            chunks = iter(lambda: stream.read(_CHUNK_BYTES), b"")
            if _write(chunks, plain, max_bytes) and _hash(plain) == sha256:
                return True
    except Exception as error:
        if not formats.is_bad_data(error):
            raise
    target.unlink()
    return False


def _blame_for_content(response: urllib3.BaseHTTPResponse) -> Blame:
    """Return what to blame if a response turns out to have the wrong hash."""
    is_resumed = (
        response.status == HTTPStatus.PARTIAL_CONTENT
    )  # The first part may be from another file.
    may_be_truncated = response.length_remaining is None and not response.chunked
    is_page = response.headers.get("Content-Type", "").startswith("text/html")
    return (
        "node"
        if is_resumed or may_be_truncated or (is_page and _may_come_from_proxy(response))
        else "version"
    )


def _may_come_from_proxy(response: urllib3.BaseHTTPResponse) -> bool:
    url = response.url or ""
    return url.startswith("http:") and find_proxy(url) is not None


def _open(url: str, part: Path, offset: int) -> urllib3.BaseHTTPResponse:
    """Follow the redirects, and return the response that has the file."""
    response = get(url, {"Range": f"bytes={offset}-"} if offset else {})
    if (status := response.status) < HTTPStatus.MULTIPLE_CHOICES:
        return response
    response.close()
    if status == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
        part.unlink()
    message = f"{shown(url)} answers {status} {http.client.responses.get(status, '')}"
    is_transient = status >= HTTPStatus.INTERNAL_SERVER_ERROR or status in _TRANSIENT_STATUSES
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        parts = urlsplit(url)
        if status == HTTPStatus.FORBIDDEN and _may_come_from_proxy(response):
            message += ", or the node's proxy does"
            is_transient = True
        elif parts.username is None and not parts.query:
            message += "; put a login into the URL or the worker's .netrc"
            is_transient = True
    raise Failure(message, "node" if is_transient else "version")
