"""A cluster that was opened with keywords loads only what its calls need."""

import json
import os

import pytest

import zlayer_native as zl
from tests.patience import PATIENCE
from zlayer_native.node.cluster.modes import light_node

pytestmark = pytest.mark.cluster

_UNUSED_BY_BOTH = {
    "google.protobuf",
    "grpc",
    "http.client",
    "psutil",
    "pydantic",
    "starlette",
    "typer",
    "uvicorn",
    "yaml",
    "zlayer_native.api.operations.local_backend",
    "zlayer_native.client.apply",
    "zlayer_native.client.http",
    "zlayer_native.model.generated.commands",
    "zlayer_native.model.views.nodes",
    "zlayer_native.node.backups",
    "zlayer_native.replicas",
}
#: Only the first start of a folder needs these, to make its CA.
_UNUSED_LATER = {"cryptography", "zlayer_native.identity.authority"}
_UNUSED_BY_GUESTS = {
    *_UNUSED_LATER,
    "zlayer_native.api",
    "zlayer_native.identity",
    "zlayer_native.node.config",
    "zlayer_native.node.serving",
}
_COUNT = """
    with cluster.lock("count"):
        entry = cluster.values.get("count")
        cluster.values.put("count", str(int(entry.value) + 1 if entry else 1))
    result = [*sys.modules]
"""


def test_locks_and_values_load_no_heavy_package(data, program):
    server, guest = (program().open(data, timeout=PATIENCE) for _ in range(2))
    assert {*guest.run(_COUNT)} & (_UNUSED_BY_BOTH | _UNUSED_BY_GUESTS) == set()
    assert {*server.run(_COUNT)} & _UNUSED_BY_BOTH == set()
    server.exit()
    assert {*guest.run(_COUNT)} & (_UNUSED_BY_BOTH | _UNUSED_LATER) == set()


@pytest.mark.parametrize("call", ["nodes", "stale nodes", "events", "api", "guest"])
async def test_the_first_other_call_finds_the_server_s_node_ready(data, call, monkeypatch):
    monkeypatch.setattr(light_node, "_READY_SECS", PATIENCE)
    async with zl.Cluster.open(data_dir=data):
        pass
    async with zl.Cluster.open(data_dir=data) as first, zl.Cluster.open(data_dir=data) as guest:
        await guest.values.put("a", "1")
        assert first.core.node_count() == 0
        match call:
            case "events":
                assert [event async for event in first.events()]
            case "api":
                await first.api_tokens.list()
            case "guest":
                await guest.nodes()
            case _:
                assert await first.nodes(stale=call == "stale nodes")
        node = json.loads(first.core.node(1))
        assert (node["state"], bool(node["inventory"])) == ("Ready", True)


@pytest.mark.parametrize("name", ["ca.key", "ca.pem", "token.key", "server-1.pem"])
async def test_a_damaged_key_is_reported_at_the_start(data, name):
    async with zl.Cluster.open(data_dir=data):
        pass
    (data / "cluster" / name).write_bytes(b"damaged")
    with pytest.raises(zl.IdentityError, match=name):
        await zl.Cluster.open(data_dir=data)


def test_a_stored_service_runs_again_without_a_call_that_needs_it(data, program, tmp_path):
    os.mkfifo(started := tmp_path / "started")
    service = {"name": "web", "exec": ["sh", "-c", f"echo up > {started}; exec sleep 600"]}
    if os.geteuid() == 0:
        service["user"] = "root"  # The project's own account could not reach the pipe.
    for call in (f"cluster.services.apply({service!r})", "pass"):
        server = program().open(data, timeout=PATIENCE)
        server.run(call)
        assert server.run(f"result = open({str(started)!r}).read()") == "up\n"
        server.exit()
