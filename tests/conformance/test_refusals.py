"""What a client is refused by docs/protocol.md, against a real server."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import grpc
import grpc.aio
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.conformance import client
from tests.conformance.client import Identity, Refused, Session
from tests.conformance.nodes import address, ended, enrolled, flood, read_token, session
from tests.harness import Cluster

pytestmark = pytest.mark.cluster

#: Tag of a field that no message has, number 14, length-delimited.
UNKNOWN = b"\x72"


async def test_a_wrong_clock_uses_up_no_token(running: Cluster) -> None:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    with pytest.raises(Refused) as refused:
        await client.enrol(address(running), token, client.new_key(), "clock", clock_ms=1)
    assert (refused.value.reason, refused.value.retry_after_ms) == ("clock_skew", "1000")
    assert (await client.enrol(address(running), token, client.new_key(), "clock")).node_id >= 1000


async def test_a_token_with_white_space_is_refused(running: Cluster) -> None:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    with pytest.raises(Refused) as refused:
        await client.enrol(
            address(running), token, client.new_key(), "space", bootstrap_token=f"{token.line}\n"
        )
    assert (refused.value.code, refused.value.reason) == (
        grpc.StatusCode.UNAUTHENTICATED,
        "token_invalid",
    )


async def test_a_server_of_another_ca_gets_no_call(running: Cluster) -> None:
    token = client.decode_token(await asyncio.to_thread(read_token, running))
    async with client.join_channel(address(running), token.cluster_id, [_another_ca()]) as channel:
        with pytest.raises(Refused) as refused:
            await client.call(channel, "Challenge")
    assert (refused.value.code, refused.value.reason) == (grpc.StatusCode.UNAVAILABLE, None)


def _another_ca() -> bytes:
    key, name = client.new_key(), x509.Name([])
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - timedelta(minutes=5))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.DER)


async def test_a_session_ends_with_its_certificate(running: Cluster) -> None:
    identity = _short_lived(await enrolled(running, "expired"), running, timedelta(seconds=10))
    async with session(running, identity) as only:
        await only.hello()
        refused = await ended(only)
    assert (refused.code, refused.reason) == (
        grpc.StatusCode.UNAUTHENTICATED,
        "certificate_expired",
    )
    # From then on the handshake refuses it, but for the rest of the second in which it ended.
    async with session(running, identity) as later:
        with pytest.raises(Refused) as error:
            await later.hello()
    assert (error.value.code, error.value.reason) in {
        (grpc.StatusCode.UNAVAILABLE, None),
        (refused.code, refused.reason),
    }


def _short_lived(identity: Identity, running: Cluster, life: timedelta) -> Identity:
    """The same node with a certificate that ends soon, by the key of the cluster's CA."""
    old = x509.load_der_x509_certificate(identity.certificate)
    folder = running.data / "cluster"
    ca_key = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), None)
    assert isinstance(ca_key, ec.EllipticCurvePrivateKey)
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(old.issuer)
        .public_key(identity.key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(old.not_valid_before_utc)
        .not_valid_after(datetime.now(UTC) + life)
    )
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    signed = builder.sign(ca_key, hashes.SHA256())
    return replace(identity, certificate=signed.public_bytes(serialization.Encoding.DER))


async def test_a_connection_has_one_session_at_a_time(running: Cluster) -> None:
    identity = await enrolled(running, "one")
    async with session(running, identity) as first:
        await first.hello()
        with pytest.raises(grpc.aio.AioRpcError) as error:
            await first.report_status().read()
        refused = client.refused_by(error.value)
        assert (refused.code, refused.reason) == (grpc.StatusCode.INVALID_ARGUMENT, "protocol")
        assert "one ReportStatus at a time" in (refused.text or "")
        await first.report()


async def test_a_fifth_connection_closes_the_oldest_without_a_takeover(running: Cluster) -> None:
    identity = await enrolled(running, "five")
    async with AsyncExitStack() as stack:
        sessions = [await stack.enter_async_context(session(running, identity, 1)) for _ in "12345"]
        for opened in sessions[:-1]:
            await opened.hello()
        await sessions[-1].hello()
        refused = await ended(sessions[0])
        assert (refused.code, refused.reason, refused.retry_after_ms) == (
            grpc.StatusCode.RESOURCE_EXHAUSTED,
            "too_many_connections",
            "1000",
        )
        await sessions[-1].report()


@pytest.mark.parametrize(
    ("fields", "code", "reason", "named"),
    [
        (
            {"node_id": 999_999},
            grpc.StatusCode.PERMISSION_DENIED,
            "wrong_node_id",
            "names node 999999",
        ),
        ({"hello": None}, grpc.StatusCode.INVALID_ARGUMENT, "protocol", "must have a hello"),
        (
            {"hello": {"incarnation": 0}},
            grpc.StatusCode.INVALID_ARGUMENT,
            "protocol",
            "incarnation",
        ),
        (
            {"hello": {"incarnation": 1, "required_features": ["x.v9"]}},
            grpc.StatusCode.FAILED_PRECONDITION,
            "feature",
            '"x.v9"',
        ),
    ],
    ids=["another node", "no hello", "no incarnation", "feature"],
)
async def test_an_invalid_first_report_is_rejected_with_its_reason(
    running: Cluster, fields: dict[str, Any], code: grpc.StatusCode, reason: str, named: str
) -> None:
    identity = await enrolled(running, "wrong")
    hello_fields = fields.get("hello", {"incarnation": 1})
    hello_message = hello_fields and client.message("Hello")(**hello_fields)
    async with session(running, identity) as only:
        with pytest.raises(Refused) as refused:
            await only.report(**{**fields, "hello": hello_message})
    assert (refused.value.code, refused.value.reason) == (code, reason)
    assert named in (refused.value.text or "")


async def test_a_report_out_of_sequence_is_refused(running: Cluster) -> None:
    identity = await enrolled(running, "sequence")
    async with session(running, identity) as only:
        await only.hello()
        with pytest.raises(Refused) as refused:
            await only.report(seq=4)
    assert (refused.value.reason, refused.value.retry_after_ms) == ("protocol", "1000")
    assert "after seq 1 has seq 4" in (refused.value.text or "")


async def test_reports_beyond_the_rate_end_the_session(running: Cluster) -> None:
    identity = await enrolled(running, "fast")
    async with session(running, identity) as only:
        refused = await flood(only, 400)
    assert (refused.code, refused.reason) == (
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        "rate_limited",
    )


async def test_a_removed_node_is_told_so_by_both_services(running: Cluster) -> None:
    # The join name is closed while no token admits and no node could renew.
    await enrolled(running, "stays")
    identity = await enrolled(running, "gone")
    async with session(running, identity) as only:
        await only.hello()
        await asyncio.to_thread(running.cli, "node", "remove", str(identity.node_id), "--yes")
        assert (await ended(only)).reason == "node_removed"
    async with session(running, identity) as later:
        with pytest.raises(Refused) as refused:
            await later.hello()
        assert refused.value.reason == "node_removed"
    with pytest.raises(Refused) as refused:
        await client.renew(address(running), identity)
    assert refused.value.reason == "node_removed"


async def test_a_nonce_of_no_server_asks_for_another_challenge(running: Cluster) -> None:
    identity = await enrolled(running, "nonce")
    with pytest.raises(Refused) as refused:
        await client.renew(address(running), identity, nonce=bytes(56))
    assert (refused.value.code, refused.value.reason) == (grpc.StatusCode.ABORTED, "nonce")
    assert refused.value.retry_after_ms == "1"


async def raw(opened: Session, content: bytes) -> Refused:
    """The refusal of a first report that is given as bytes."""
    stream = opened.channel.stream_stream(client.REPORT_STATUS)()
    opened.stream = stream
    if content:
        await stream.write(content)
    return await ended(opened)


def hello(rest: bytes = b"") -> bytes:
    """A first report, with further bytes."""
    request = client.message("ReportStatusRequest")(
        seq=1, hello=client.message("Hello")(incarnation=1)
    )
    return bytes(request.SerializeToString()) + rest


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (hello(UNKNOWN + b"\x80\x80\x14" + bytes(5 << 16)), "too_large"),
        (b"\xff\xff", "malformed"),
    ],
)
async def test_a_report_that_cannot_be_read_is_refused_as_on_the_join_name(
    running: Cluster, content: bytes, reason: str
) -> None:
    identity = await enrolled(running, "unread")
    async with session(running, identity) as only:
        refused = await raw(only, content)
    assert (refused.code, refused.reason) == (grpc.StatusCode.INVALID_ARGUMENT, reason)
    assert refused.retry_after_ms is None


async def test_a_connection_without_a_report_is_closed(running: Cluster) -> None:
    identity = await enrolled(running, "silent")
    async with session(running, identity) as only:
        refused = await raw(only, b"")
    assert (refused.code, refused.reason) == (grpc.StatusCode.UNAVAILABLE, None)


async def test_a_request_beyond_its_size_is_refused(running: Cluster) -> None:
    identity = await enrolled(running, "large")
    async with client.join_channel(address(running), identity.cluster_id, identity.cas) as channel:
        with pytest.raises(Refused) as refused:
            await client.call(channel, "Renew", nonce=bytes(16 * 1024))
    assert refused.value.reason == "too_large"


@pytest.mark.parametrize("kib", [65, 200, 4096])
async def test_a_request_of_any_size_is_refused_and_not_cut(running: Cluster, kib: int) -> None:
    identity = await enrolled(running, "huge")
    async with client.join_channel(address(running), identity.cluster_id, identity.cas) as channel:
        with pytest.raises(Refused) as refused:
            await client.call(channel, "Renew", nonce=bytes(kib * 1024))
    # grpcio's own: final, as a client without a reason has it from the code.
    assert (refused.value.code, refused.value.reason) == (grpc.StatusCode.RESOURCE_EXHAUSTED, None)


async def test_a_compressed_request_is_refused(running: Cluster) -> None:
    identity = await enrolled(running, "gzip")
    async with client.join_channel(address(running), identity.cluster_id, identity.cas) as channel:
        challenge = channel.unary_unary(f"/{client.PACKAGE}.EnrollmentService/Challenge")
        with pytest.raises(grpc.aio.AioRpcError) as error:
            await challenge(
                UNKNOWN + b"\x80\x02" + bytes(256),
                timeout=client.DEADLINE_SECS,
                compression=grpc.Compression.Gzip,
            )
    assert error.value.code() is grpc.StatusCode.UNIMPLEMENTED
