"""A worker's life by docs/protocol.md, against a real server."""

import ast
import asyncio
import secrets
from pathlib import Path

import grpc
import grpc.aio
import pytest

from tests.conformance import client
from tests.conformance.client import Refused
from tests.conformance.nodes import address, ended, enrolled, is_in, kinds, read_token, session
from tests.harness import Cluster, eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster


def test_the_client_imports_nothing_of_the_product() -> None:
    for file in ("client.py", "protos.py"):
        tree = ast.parse((Path(__file__).parent / file).read_text(encoding="utf-8"))
        imports = [node for node in ast.walk(tree) if isinstance(node, ast.Import)]
        from_imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
        names = [alias.name for node in imports for alias in node.names]
        assert not [
            n for n in [*names, *(f.module or "" for f in from_imports)] if "zlayer_native" in n
        ]


async def test_a_worker_enrols_beats_renews_and_leaves(running: Cluster) -> None:
    identity, incarnation = await enrolled(running, "life"), secrets.randbits(63)
    async with session(running, identity, incarnation) as first:
        opened = await first.hello()
        assert (opened.ttl_ms, opened.grace_ms) == (2_000, 10_000)
        await is_in(running, "life", "Ready")
        revision = await asyncio.to_thread(running.revision)
        for _ in range(3):
            await asyncio.sleep(first.due_in_s())
            await first.report()

        # Make before break: the new session is answered before the old one is closed.
        renewed = await client.renew(address(running), identity)
        assert renewed.certificate != identity.certificate
        async with session(running, renewed, incarnation) as second:
            await second.hello()
            await first.close()
            for _ in range(2):
                await asyncio.sleep(second.due_in_s())
                await second.report()
            assert await kinds(running, "life", revision) == []
            assert await second.leave() is grpc.StatusCode.OK
        await is_in(running, "life", "Left")
        assert await kinds(running, "life", revision) == ["left"]


async def test_a_worker_changes_its_labels_within_its_tokens_bounds(running: Cluster) -> None:
    bounds = ["--label", "zone=a", "--allow-label", "gpu"]
    line = (await asyncio.to_thread(running.token, args=bounds)).read_text()
    identity = await client.enrol(
        address(running), client.decode_token(line), client.new_key(), "labelled"
    )
    assert await client.change_labels(address(running), identity, {"gpu": "a100"}) == {
        "zone": "a",
        "gpu": "a100",
    }
    assert await client.change_labels(address(running), identity, {}, ["gpu"]) == {"zone": "a"}
    with pytest.raises(Refused) as refused:
        await client.change_labels(address(running), identity, {"zone": "b"})
    assert refused.value.reason == "label_not_permitted"
    with pytest.raises(Refused) as refused:
        await client.change_name(address(running), identity, "renamed", signed="another")
    assert refused.value.reason == "proof_refused"
    await client.change_name(address(running), identity, "renamed", signed="renamed")


async def test_a_goodbye_may_be_the_first_report(running: Cluster) -> None:
    identity = await enrolled(running, "brief")
    async with session(running, identity) as only:
        await only.hello(leaving=True)
    await is_in(running, "brief", "Left")


async def test_a_repeated_enrolment_is_the_same_node_and_one_use(running: Cluster) -> None:
    token, key = client.decode_token(await asyncio.to_thread(read_token, running)), client.new_key()
    first = await client.enrol(address(running), token, key, "again")
    second = await client.enrol(address(running), token, key, "again")
    assert (first.node_id, token.claims["uses"]) == (second.node_id, 1)
    with pytest.raises(Refused) as refused:
        await client.enrol(address(running), token, client.new_key(), "other")
    assert refused.value.reason == "token_used_up"


async def test_a_copy_of_an_identity_takes_over_and_the_older_process_is_told(
    running: Cluster,
) -> None:
    identity = await enrolled(running, "copy")
    async with session(running, identity, 1) as older, session(running, identity, 2) as newer:
        await older.hello()
        await newer.hello()
        refused = await ended(older)
        assert (refused.code, refused.reason) == (grpc.StatusCode.ABORTED, "superseded")
        await newer.report()
        assert "suspect" not in await kinds(running, "copy")


async def test_an_older_session_of_one_process_is_told_at_its_next_report(running: Cluster) -> None:
    identity = await enrolled(running, "twice")
    async with session(running, identity, 7) as older, session(running, identity, 7) as newer:
        await older.hello()
        await newer.hello()
        with pytest.raises(Refused) as refused:
            await older.report()
        assert (refused.value.code, refused.value.reason) == (
            grpc.StatusCode.UNAVAILABLE,
            "replaced",
        )
        await newer.report()


async def test_an_older_session_goes_on_when_the_newer_one_has_ended(running: Cluster) -> None:
    identity = await enrolled(running, "return")

    def source() -> str:
        return running.nodes()["return"]["address"]

    async with session(running, identity, 7) as older:
        await older.hello()
        first = await asyncio.to_thread(source)
        async with session(running, identity, 7) as newer:
            await newer.hello()
            assert await asyncio.to_thread(source) != first
        await asyncio.to_thread(
            eventually, lambda: source() == first, within=PATIENCE, what="the newer one has ended"
        )
        await older.report()
        await is_in(running, "return", "Ready")
        assert "suspect" not in await kinds(running, "return")
    await is_in(running, "return", "Suspect")


async def test_a_replaced_certificate_opens_sessions_and_has_no_second_successor(
    running: Cluster,
) -> None:
    identity = await enrolled(running, "replaced")
    renewed = await client.renew(address(running), identity)
    async with session(running, identity) as only:
        await only.hello()
    for _ in range(2):
        with pytest.raises(Refused) as refused:
            await client.renew(address(running), identity)
        assert refused.value.reason == "identity_copied"
    assert (await kinds(running, "replaced")).count("identity_copied") == 1
    await client.renew(address(running), renewed)


async def test_health_is_served_on_the_join_name_alone(running: Cluster) -> None:
    identity = await enrolled(running, "health")
    check = "/grpc.health.v1.Health/Check"
    serving = b"\x08\x01"
    async with client.join_channel(address(running), identity.cluster_id, identity.cas) as channel:
        assert await channel.unary_unary(check)(b"", timeout=client.DEADLINE_SECS) == serving
    async with session(running, identity) as only:
        with pytest.raises(grpc.aio.AioRpcError) as error:
            await only.channel.unary_unary(check)(b"", timeout=client.DEADLINE_SECS)
    assert error.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert "grpc.health.v1.Health is not served" in (error.value.details() or "")


async def test_the_watch_begins_with_a_snapshot_and_ends_with_the_session(running: Cluster) -> None:
    identity = await enrolled(running, "watch")
    async with session(running, identity, 1) as older, session(running, identity, 2) as newer:
        await older.hello()
        watch = older.channel.unary_stream(
            f"/{client.PACKAGE}.ControlPlaneService/WatchAssignments",
            request_serializer=lambda request: request.SerializeToString(),
            response_deserializer=client.message("WatchAssignmentsResponse").FromString,
        )(client.message("WatchAssignmentsRequest")(last_revision=7))
        first = await watch.read()
        assert (first.revision, first.WhichOneof("kind")) == (0, "snapshot")
        told = await watch.read()
        assert (told.revision, told.WhichOneof("kind")) == (0, "servers")
        assert list(told.servers.addresses) == [address(running)]
        await newer.hello()
        with pytest.raises(grpc.aio.AioRpcError) as error:
            await watch.read()
        assert dict(error.value.trailing_metadata() or ())["zlayer-reason"] == "superseded"


async def test_unknown_fields_are_ignored(running: Cluster) -> None:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    unknown = bytes([14 << 3 | 2, 1, 0])
    request = client.message("RegisterRequest")(
        bootstrap_token=token.line, csr_der=client.csr(client.new_key())
    )
    async with client.join_channel(address(running), token.cluster_id, token.cas) as channel:
        register = channel.unary_unary(f"/{client.PACKAGE}.EnrollmentService/Register")
        assert await register(request.SerializeToString() + unknown, timeout=client.DEADLINE_SECS)
