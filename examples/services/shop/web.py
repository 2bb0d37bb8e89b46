"""A WSGI application for `gunicorn.yaml`: it answers with its version and the request's body."""

import os
from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment


def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
    """Send the version at once, and the body once it has arrived."""
    start_response("200 OK", [("Content-Type", "text/plain")])
    yield f"version {os.environ['ZLAYER_VERSION']}\n".encode()
    yield environ["wsgi.input"].read()
