"""Downloads an artifact from a URL, resuming after interruptions. Runs in the helper process."""

from __future__ import annotations

import hashlib
import http.client
from collections.abc import Iterable
from http import HTTPStatus
from pathlib import Path
from typing import IO
from urllib.parse import urlsplit

import urllib3

from zlayer_native.replicas.preparing import formats
from zlayer_native.replicas.preparing.failure import Blame, Failure
from zlayer_native.replicas.preparing.web import cause, get, shown
from zlayer_native.system.network.proxies import find_proxy

_CHUNK_BYTES = 1 << 20
#: HTTP statuses that may not recur on a later attempt or another node.
_PASSING = (407, 408, 416, 421, 425, 429)


def download(url: str, sha256: str, path: str, max_bytes: int) -> None:
    """Download `url` to `PATH.part`, and rename it to `path` if its hash matches."""
    part = Path(f"{path}.part")
    part.touch(0o600)
    with part.open("r+b") as file:
        if _hash(file) != sha256:
            try:
                with _open(url, part, file.tell()) as answer:
                    blame = _blame_for_content(answer)
                    if answer.status != HTTPStatus.PARTIAL_CONTENT:
                        file.truncate(file.seek(0))
                    chunks = iter(lambda: answer.read1(_CHUNK_BYTES, decode_content=False), b"")
                    is_large = file.tell() + (answer.length_remaining or 0) > max_bytes
                    is_large = is_large or not _write(chunks, file, max_bytes)
            except urllib3.exceptions.HTTPError as error:
                told = f"the download of {shown(url)} was interrupted: {cause(error)}"
                raise Failure(told, "node") from None
            if is_large:
                part.unlink()
                limit = f"{max_bytes} bytes (services.max_unpacked_size)"
                raise Failure(f"{shown(url)} is larger than {limit}", "version")
            if (found := _hash(file)) != sha256:
                part.unlink()
                # The hash may be that of the file before a server or a proxy compressed it.
                if "Content-Encoding" not in answer.headers or not _decode(
                    file, part, sha256, max_bytes
                ):
                    raise Failure(f"{shown(url)} has the SHA-256 {found}, not {sha256}", blame)
    part.rename(path)


def _hash(file: IO[bytes]) -> str:
    file.seek(0)
    return hashlib.file_digest(file, "sha256").hexdigest()  # type: ignore[arg-type]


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


def _blame_for_content(answer: urllib3.BaseHTTPResponse) -> Blame:
    """Return what to blame if a response turns out to have the wrong hash."""
    is_resumed = (
        answer.status == HTTPStatus.PARTIAL_CONTENT
    )  # The first part may be from another file.
    may_be_cut = answer.length_remaining is None and not answer.chunked
    is_page = answer.headers.get("Content-Type", "").startswith("text/html")
    return (
        "node" if is_resumed or may_be_cut or (is_page and _may_be_of_proxy(answer)) else "version"
    )


def _may_be_of_proxy(answer: urllib3.BaseHTTPResponse) -> bool:
    url = answer.url or ""
    return url.startswith("http:") and find_proxy(url) is not None


def _open(url: str, part: Path, offset: int) -> urllib3.BaseHTTPResponse:
    """Follow the redirects, and return the response that has the file."""
    answer = get(url, {"Range": f"bytes={offset}-"} if offset else {})
    if (status := answer.status) < HTTPStatus.MULTIPLE_CHOICES:
        return answer
    answer.close()
    if status == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
        part.unlink()
    told = f"{shown(url)} answers {status} {http.client.responses.get(status, '')}"
    may_pass = status >= HTTPStatus.INTERNAL_SERVER_ERROR or status in _PASSING
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        given = urlsplit(url)
        if status == HTTPStatus.FORBIDDEN and _may_be_of_proxy(answer):
            told += ", or the node's proxy does"
            may_pass = True
        elif given.username is None and not given.query:
            told += "; put a login into the URL or the worker's .netrc"
            may_pass = True
    raise Failure(told, "node" if may_pass else "version")
