"""A command that a server of the previous release does not know says so."""

import json

import pytest

from tests.unit.cli.scripted import answer, scripted


@pytest.mark.parametrize(
    ("status", "code", "detail"),
    [
        (404, "not_found", "there is nothing at this path"),
        (405, "method_not_allowed", "this method is not allowed at this path"),
    ],
)
def test_a_missing_route_is_attributed_to_the_servers_release(alone, status, code, detail):
    alone.monkeypatch.setenv("ZLAYER_TOKEN", "secret")
    with scripted([answer(status, json.dumps({"code": code, "detail": detail}))]) as server:
        error = alone("job", "ls", "--addr", f"127.0.0.1:{server.port}", code=1).err
    assert "the server is older than this command line: it does not know this command" in error
