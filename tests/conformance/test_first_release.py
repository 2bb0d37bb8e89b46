"""A worker with the RPC names of release 2d6d296, against a real server.

Its messages have the numbers of today's, less the fields that were added since.
"""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import grpc.aio
import pytest

from tests.conformance import client
from tests.conformance.client import Identity, Refused, Session, Token
from tests.conformance.nodes import address, is_in, read_token, session
from tests.conformance.protos import PACKAGE, message
from tests.harness import Cluster
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster


async def call(running: Cluster, token: Token, method: str, **fields: Any) -> Any:
    async with client.join_channel(address(running), token.cluster_id, token.cas) as channel:
        return await client.call(channel, method, "Enrollment", **fields)


async def register(running: Cluster, token: Token, name: str) -> Identity:
    key, profile = client.new_key(), message("NodeProfile")(name=name)
    asked = {"bootstrap_token": token.line, "csr_der": client.csr(key), "profile": profile}
    answer = await call(running, token, "Register", **asked)
    return client.checked(
        answer.cluster_id, answer.node_id, answer.certificate_der, key, answer.ca_der
    )


async def renew(running: Cluster, token: Token, old: Identity) -> Identity:
    key = client.new_key()
    csr, nonce = client.csr(key), (await call(running, token, "Challenge")).nonce
    proof = {"nonce": nonce, "signature": client.proof(old, csr, nonce)}
    answer = await call(
        running, token, "Renew", old_certificate_der=old.certificate, csr_der=csr, **proof
    )
    return client.checked(old.cluster_id, old.node_id, answer.certificate_der, key, answer.ca_der)


def open_stream(opened: Session, method: str) -> Any:
    return opened.channel.stream_stream(
        f"/{PACKAGE}.ControlPlane/{method}",
        request_serializer=lambda request: request.SerializeToString(),
        response_deserializer=message(f"{method}Response").FromString,
    )()


async def open_watch(opened: Session) -> Any:
    watch = open_stream(opened, "WatchAssignments")
    await watch.write(message("WatchAssignmentsRequest")())
    await watch.done_writing()
    return watch


async def refusal_of(stream: Any) -> tuple[grpc.StatusCode, str]:
    """Read the end of a stream that has no message left."""
    with pytest.raises(grpc.aio.AioRpcError) as ended:
        async with asyncio.timeout(PATIENCE):
            await stream.read()
    return ended.value.code(), dict(ended.value.trailing_metadata())["zlayer-reason"]


async def test_the_life_of_a_worker(running: Cluster) -> None:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    identity = await renew(running, token, await register(running, token, "first"))
    with pytest.raises(Refused) as used_up:
        await register(running, token, "second")
    assert used_up.value.reason == "token_used_up"
    assert used_up.value.code is grpc.StatusCode.RESOURCE_EXHAUSTED

    removed = (grpc.StatusCode.PERMISSION_DENIED, "removed")
    async with session(running, identity) as opened:
        reports, report = open_stream(opened, "ReportStatus"), message("ReportStatusRequest")
        # Even a worker that offered room would not be told of replicas under this name.
        hello = message("Hello")(incarnation=7, inventory={"os": "linux", "cpu_millicores": 1000})
        for sent in (report(seq=1, hello=hello), report(seq=2), report(seq=4)):
            await reports.write(sent)
            ack = await reports.read()
            assert ack.seq == sent.seq
            assert 1 <= ack.next_beat_in_ms <= ack.ttl_ms
        await is_in(running, "first", "Ready")
        watch = await open_watch(opened)
        assert await watch.read() == message("WatchAssignmentsResponse")(snapshot={})
        await asyncio.to_thread(running.cli, "node", "remove", "first", "--yes")
        assert await refusal_of(reports) == removed
        assert await refusal_of(watch) == removed
    events = await asyncio.to_thread(running.events)
    assert "inventory_changed" not in {e["kind"] for e in events if e["node_name"] == "first"}


async def test_a_server_is_told_why_it_cannot_join_and_uses_no_token(running: Cluster) -> None:
    file = await asyncio.to_thread(running.token, args=("--role", "server"))
    token = client.decode_token(file.read_text())
    asked = {"bootstrap_token": token.line, "csr_der": client.csr(client.new_key())}
    with pytest.raises(Refused) as refused:
        await call(running, token, "JoinServer", raft_addr="127.0.0.1:1", **asked)
    assert "release 2d6d296 can't join" in str(refused.value.text)
    record = await asyncio.to_thread(running.get, f"/api/v1/cluster/tokens/{token.claims['jti']}")
    assert record["use_count"] == 0
