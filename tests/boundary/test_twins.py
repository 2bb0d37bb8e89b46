"""Every field of the bridge's types is one that a live core gives or takes, and the reverse."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import json
import pkgutil
import re
import secrets
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, Literal, NotRequired, TypedDict, get_args

import pytest

from tests.boundary.real_core import RealCore, real_core, server_options
from tests.boundary.twins import (
    STRANGE,
    difference,
    expected_names,
    field_differences,
    is_typed_dict,
    refusal,
    sample,
    variant,
    variant_differences,
)
from zlayer_native import _bridge
from zlayer_native._bridge import admin, commands, coordination, load, views
from zlayer_native._bridge import session as session_twin
from zlayer_native._bridge.backup import inspect_backup
from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native._bridge.server_options import ServerOptions
from zlayer_native._bridge.session import Session
from zlayer_native._native import ServerNode, WorkerSession
from zlayer_native.errors import CoreError, LoadError
from zlayer_native.identity.authority import Authority

FAST_TTL = {
    "min_ttl_secs": 1,
    "max_ttl_secs": 1,
    "grace_secs": 10,
    "max_heartbeats_per_second": 50,
    "failover_ttl_secs": 30,
}


def as_bytes(take: Callable[[bytes], Any]) -> Callable[[Any], Any]:
    return lambda document: take(json.dumps(document).encode())


@contextlib.asynccontextmanager
async def raft_core(root: Path) -> AsyncIterator[RealCore]:
    """A cluster of one with a Raft port."""
    raft = {"listen": "127.0.0.1:0", "members": []}
    async with real_core(root, ttl=FAST_TTL, raft=raft) as core:
        await core.form()
        yield core


def test_no_field_of_a_twin_is_untyped() -> None:
    modules = pkgutil.iter_modules(_bridge.__path__, f"{_bridge.__name__}.")
    untyped = {
        f"{kind.__name__}.{field}"
        for module in modules
        for kind in vars(importlib.import_module(module.name)).values()
        if is_typed_dict(kind)
        for field, hint in kind.__annotations__.items()
        if re.search(r"\b(Any|object)\b", str(hint))
    }
    # Only the core makes and reads these.
    assert untyped == {"Adopt.items", "ChangeService.step"}


# --- taken by the core --------------------------------------------------------------------------


def test_start_options() -> None:
    assert field_differences(as_bytes(ServerNode.start), ServerOptions) == []


def test_session_options() -> None:
    take = as_bytes(WorkerSession.start)
    assert field_differences(take, session_twin.SessionOptions) == []


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ServerNode]:
    options = server_options(Authority.open_or_create(tmp_path / "cluster"), tmp_path)
    started = ServerNode.start(json.dumps(options).encode())
    yield started
    started.shutdown(5.0)


async def test_commands(node: ServerNode) -> None:
    take = as_bytes(lambda payload: node.submit(1, payload))
    twins = {variant(kind): kind for kind in get_args(commands.Command)}
    assert expected_names(refusal(take, {"type": STRANGE})) == set(twins)
    for kind in twins.values():
        assert field_differences(take, kind) == []


async def test_admin_requests(node: ServerNode) -> None:
    take = as_bytes(lambda payload: node.admin_request(1, payload))
    assert variant_differences(take, admin.AdminRequest) == []


async def test_lock_requests_and_queries(node: ServerNode) -> None:
    take = as_bytes(lambda payload: node.acquire_lock(1, 2, payload))
    assert field_differences(take, coordination.LockRequest) == []
    assert field_differences(as_bytes(node.nodes), views.NodesQuery) == []
    assert field_differences(as_bytes(node.tokens), views.TokensQuery) == []


# --- given by the core --------------------------------------------------------------------------


async def connected(core: RealCore) -> Session:
    session = Session.start(await core.session_options())
    session.set_resources(1500, 2**33, 2**40)
    event = await session.next_event()
    assert difference(event, session_twin.Connected) == []
    return session


async def reported(server: Server) -> views.Node:
    """The worker once its resource use has come."""
    async with asyncio.timeout(20):
        while True:
            for node in parse(server.nodes({}))["items"]:
                if node["resources"] is not None and node["state"] == "Ready":
                    return node
            await server.wait_revision(parse(server.status())["revision"], 0.05)


async def test_views(tmp_path: Path) -> None:
    async with raft_core(tmp_path) as core:
        server = core.server
        jti = await core.token(name="ci", uses=2, labels={"zone": "a"}, labels_allowed=["disk"])
        node_id = await core.node(jti, labels={"disk": "ssd"})
        await server.propose({"type": "put", "key": "a", "value": "aGk="})
        lease = await server.acquire_lock(
            {"name": "l", "holder": secrets.token_hex(16), "ttl_ms": 60_000, "wait_ms": 0}
        )
        session = await connected(core)
        worker = await reported(server)
        assert difference(worker, views.Node) == []
        for document, kind in (
            (server.nodes({}), views.NodesPage),
            (server.node(node_id), views.Node),
            (server.tokens({}), views.TokensPage),
            (server.token_nodes(jti, 0, 10), views.TokenNodesPage),
            (server.token(jti), views.Token),
            (server.value("a"), views.Value),
            (server.values("", "", 10), views.ValuesPage),
            (server._node.locks(), views.LocksPage),
            (server.events(0, 100), views.EventsPage),
            (server.status(), views.Status),
        ):
            assert document is not None
            read = json.loads(document)
            assert read.get("items", [read])
            assert difference(read, kind) == []
        assert difference(server.members(), admin.MembersView) == []
        assert server.members()["items"]
        assert difference(server.metrics(), views.Metrics) == []
        assert difference(session.state(), session_twin.SessionState) == []
        session.stop()
        await server.release("l", lease.fence)


async def test_outcomes(tmp_path: Path) -> None:
    async with raft_core(tmp_path) as core:
        server = core.server
        jti = await core.token()
        lock: commands.AcquireLock = {
            "type": "acquire_lock",
            "name": "l",
            "holder": secrets.token_hex(16),
            "ttl_ms": 60_000,
        }
        redeemed: Any = {"type": "redeem", "jti": jti, "certificate": certificate()}
        for command, kind in (
            (redeemed, commands.Redeemed),
            ({"type": "put", "key": "a", "value": "aGk="}, commands.Written),
            ({"type": "delete", "key": "a"}, commands.Written),
            (lock, commands.Locked),
            ({"type": "release_locks", "items": []}, commands.Released),
            ({"type": "revoke_token", "jti": jti}, commands.Done),
            ({"type": "transition", "items": []}, commands.Transitioned),
        ):
            outcome = await server.propose(command)
            assert outcome["type"] == variant(kind)
            assert difference(outcome, kind) == []


async def test_admin_answers(tmp_path: Path) -> None:
    async with raft_core(tmp_path) as core:
        file = tmp_path / "backup"
        for request, kind in (
            ({"barrier": {}}, commands.Done),
            ({"members": {}}, admin.MembersView),
            ({"renew_locks": {"items": [{"name": "x", "fence": 7}]}}, admin.LocksRenewed),
            ({"snapshot": {"path": str(file)}}, admin.BackupHeader),
        ):
            answer = await core.server.admin_request(request)
            assert difference(answer, kind) == []
        assert difference(inspect_backup(file), admin.BackupHeader) == []


def certificate() -> commands.CertificateRecord:
    return {"serial": "1", "key_hash": "ab" * 32, "not_after_ms": 4_000_000_000_000}


# --- the comparison itself ----------------------------------------------------------------------


def test_a_difference_would_be_seen() -> None:
    token = sample(views.Token)
    assert difference(token, views.Token) == []
    assert difference({**token, "more": 1}, views.Token)
    assert difference({**token, "uses_max": "1"}, views.Token)
    assert difference({**token, "role": "guest"}, views.Token)
    assert difference({key: token[key] for key in token if key != "jti"}, views.Token)


async def test_a_field_too_many_and_one_too_few_would_be_seen(node: ServerNode) -> None:
    take = as_bytes(lambda payload: node.submit(1, payload))
    assert field_differences(take, MoreThanRevokeToken) == [
        "MoreThanRevokeToken.why: the core does not take it"
    ]
    assert "FewerThanJoinPeer.labels: the twin lacks it" in field_differences(
        take, FewerThanJoinPeer
    )


class MoreThanRevokeToken(commands.RevokeToken):
    why: NotRequired[str]


class FewerThanJoinPeer(TypedDict):
    type: Literal["join_peer"]
    id: int
    name: str


async def test_commit_loads(node: ServerNode) -> None:
    def take(document: Any) -> None:
        try:
            node.load_commits(json.dumps(document).encode())
        except LoadError as error:
            raise CoreError(str(error)) from None

    assert expected_names(refusal(take, {"kind": STRANGE})) == {"in_flight", "takeover", "hold"}
    for kind in get_args(load.CommitLoad):
        assert field_differences(take, kind) == []
