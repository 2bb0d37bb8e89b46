"""Client calls that change the labels or the name of this machine's node, or ask for its token."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TypedDict

import grpc.aio

from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2, member_pb2
from zlayer_native._proto.zlayer.cluster.v1.enrollment_pb2_grpc import EnrollmentServiceStub
from zlayer_native._proto.zlayer.cluster.v1.member_pb2_grpc import MemberServiceStub
from zlayer_native.enrollment.call import call_server
from zlayer_native.enrollment.dial import Trust, normal_address
from zlayer_native.enrollment.retry import OnFailure, RetryPolicy, try_servers
from zlayer_native.identity import profiles, proof
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.identity.keys import load_key
from zlayer_native.identity.store import Identity


class _Signed(TypedDict):
    """The fields that authenticate a request."""

    certificate_der: bytes
    nonce: bytes
    signature: bytes


async def change_labels(
    servers: Sequence[str],
    identity: Identity,
    new: Mapping[str, str],
    unset: Sequence[str],
    *,
    retry: RetryPolicy | None = None,
    on_failure: OnFailure = lambda _: None,
) -> dict[str, str]:
    """Change the node's labels, and return all of its labels afterwards.

    Args:
        servers: `host:port` each; tried in turn.
        identity: this machine's identity.
        new: labels to set.
        unset: keys of the labels to remove.
        retry: how long and how often to try.
        on_failure: called with the last error of each round that is repeated.

    Raises:
        EnrollmentError: the cluster refused, or no server answered; `retryable` says which.
    """

    async def send(channel: grpc.aio.Channel, signed: _Signed) -> dict[str, str]:
        request = member_pb2.ChangeLabelsRequest(set=dict(new), unset=unset, **signed)
        return dict((await MemberServiceStub(channel).ChangeLabels(request)).labels)

    change = proof.label_change(new, unset)
    return await _send_signed(servers, identity, (proof.LABELS, change), send, retry, on_failure)


async def change_name(
    servers: Sequence[str],
    identity: Identity,
    name: str,
    *,
    retry: RetryPolicy | None = None,
    on_failure: OnFailure = lambda _: None,
) -> None:
    """Change the name of the node. Other arguments and errors are those of `change_labels`."""

    async def send(channel: grpc.aio.Channel, signed: _Signed) -> None:
        request = member_pb2.ChangeNameRequest(name=name, **signed)
        await MemberServiceStub(channel).ChangeName(request)

    await _send_signed(servers, identity, (proof.NAME, name.encode()), send, retry, on_failure)


async def token_id(
    servers: Sequence[str],
    identity: Identity,
    *,
    retry: RetryPolicy | None = None,
    on_failure: OnFailure = lambda _: None,
) -> str:
    """Return the id of the token that enrolled a client; otherwise as `change_labels`."""

    async def send(channel: grpc.aio.Channel, signed: _Signed) -> str:
        request = member_pb2.GetTokenIdRequest(**signed)
        return (await MemberServiceStub(channel).GetTokenId(request)).token_id

    return await _send_signed(servers, identity, (proof.TOKEN_ID, b""), send, retry, on_failure)


async def _send_signed[Response](
    servers: Sequence[str],
    identity: Identity,
    change: tuple[bytes, bytes],
    send: Callable[[grpc.aio.Channel, _Signed], Awaitable[Response]],
    retry: RetryPolicy | None,
    on_failure: OnFailure,
) -> Response:
    """Sign a change, given as domain and content, and send it to each server until one responds."""
    trust = Trust(identity.cluster_id, identity.ca_pem)
    certificate = profiles.der(parse_pem(identity.cert_pem.encode(), "cert.pem")[0])
    key = load_key(identity.key_pem.encode(), "key.pem")
    domain, content = change

    async def attempt(channel: grpc.aio.Channel) -> Response:
        challenge = await EnrollmentServiceStub(channel).Challenge(
            enrollment_pb2.ChallengeRequest()
        )
        nonce = challenge.nonce
        text = proof.signed_bytes(identity.cluster_id, certificate, content, nonce, domain)
        signed = _Signed(certificate_der=certificate, nonce=nonce, signature=proof.sign(key, text))
        return await send(channel, signed)

    return await try_servers(
        [normal_address(server) for server in servers],
        retry or RetryPolicy(),
        lambda address: call_server(address, trust, attempt),
        on_failure,
    )
