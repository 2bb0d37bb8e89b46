"""Client with which a new server joins: redeems a server token and saves the authority.

As for a worker, the key is written to disk before anything is sent, so that a machine that crashes
retries with the same key and gets the same id. `server.json` is written last: if it exists, all
other files do.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native._bridge.levels import feature_levels
from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2 as pb
from zlayer_native.enrollment.client import Expectation, Stub, call_with_key, check_expectation
from zlayer_native.enrollment.dial import Trust
from zlayer_native.enrollment.retry import RetryPolicy
from zlayer_native.errors import EnrollmentError, IdentityError, TokenInvalid
from zlayer_native.identity import profiles, sealed
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import has_authority, read_cluster_id
from zlayer_native.identity.certificate import is_issued_by, parse
from zlayer_native.identity.csr import new_csr
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.keys import key_pem, load_key, new_key
from zlayer_native.identity.names import member_uri
from zlayer_native.identity.passphrase import Passphrase
from zlayer_native.identity.token import decode
from zlayer_native.node.admission.joined_server import JoinedServer
from zlayer_native.system.files import private_files as files

_KEY = "join.key"


@dataclass(frozen=True, kw_only=True)
class ServerDescription:
    """Name, id and addresses of a new server; with `node_id` 0 the cluster chooses the id."""

    name: str
    node_id: int
    raft_addr: str
    api_addr: str


async def join_server(
    servers: Sequence[str],
    token_line: str,
    folder: Path,
    description: ServerDescription,
    *,
    passphrase: Passphrase | None = None,
    expect: Expectation | None = None,
    retry: RetryPolicy | None = None,
) -> JoinedServer:
    """Join a cluster; write its authority and this server's certificate into `folder`.

    Args:
        servers: `host:port` of servers' worker ports; tried in turn.
        token_line: as `zlayerd token create --role server` printed it.
        folder: the server's CA folder; made if it is missing.
        description: name, id and addresses of this server.
        passphrase: encrypts the authority's keys on disk.
        expect: facts about the cluster that the token must match.
        retry: how long and how often to try.

    Raises:
        TokenInvalid: the line is not a complete server token; nothing was sent.
        IdentityError: the folder can't be used, or holds another cluster's authority.
        EnrollmentError: no server admitted this one; `retryable` says whether to try again.
    """
    token = decode(token_line)
    if token.claims.role != "server":
        raise TokenInvalid(
            "this token is for workers; `zlayerd token create --role server` makes one for servers",
            code="token_invalid",
        )
    check_expectation(token, expect or Expectation())
    trust = Trust(token.claims.cluster_id, "".join(profiles.pem(ca).decode() for ca in token.cas))
    _check_folder(folder, trust.cluster_id)

    async def join(stub: Stub, key: ec.EllipticCurvePrivateKey) -> JoinedServer:
        response = await stub.JoinServer(_request(token_line, key, description))
        _install(folder, response, key, token.cas, trust, passphrase)
        return JoinedServer(
            node_id=response.node_id, raft_addr=description.raft_addr, api_addr=description.api_addr
        )

    pending = _PendingKey(folder)
    joined = await call_with_key(servers, trust, pending, retry or RetryPolicy(), join)
    joined.write(folder)
    pending.discard_pending_key()
    return joined


def _request(
    token_line: str, key: ec.EllipticCurvePrivateKey, description: ServerDescription
) -> pb.JoinServerRequest:
    lowest, highest = feature_levels()
    return pb.JoinServerRequest(
        bootstrap_token=token_line,
        csr_der=new_csr(key),
        name=description.name,
        node_id=description.node_id,
        raft_addr=description.raft_addr,
        api_addr=description.api_addr,
        feature_level_min=lowest,
        feature_level_max=highest,
    )


def _check_folder(folder: Path, cluster_id: str) -> None:
    if JoinedServer.read(folder) is not None:
        raise IdentityError(f"{folder}: this server has already joined; start it without --join")
    if has_authority(folder):
        installed_id = read_cluster_id(folder)
        if installed_id != cluster_id:
            raise IdentityError(
                f"{folder} belongs to cluster {installed_id}, but the token is for another cluster"
            )


def _install(
    folder: Path,
    response: pb.JoinServerResponse,
    key: ec.EllipticCurvePrivateKey,
    cas: Sequence[object],
    trust: Trust,
    passphrase: Passphrase | None,
) -> None:
    """Check the response as if the server had not been verified, and write it to `folder`."""
    certificate = parse(response.certificate_der, "the answer")
    context = member_uri(trust.cluster_id, "server", response.node_id)
    exported = sealed.open_sealed(key, response.sealed_authority, context)
    is_installed = has_authority(folder)  # By an earlier join that was interrupted.
    authority = (
        Authority.open(folder, passphrase=passphrase) if is_installed else Authority.parse(exported)
    )
    if authority.cluster_id != trust.cluster_id or not set(authority.certificates) & set(cas):
        raise EnrollmentError("the CA that the server sent does not match the CA in the token")
    if certificate.public_key() != key.public_key() or not is_issued_by(
        certificate, authority.certificates[0]
    ):
        raise EnrollmentError("the response has a certificate for another server")
    if not is_installed:
        Authority.install(folder, exported, passphrase=passphrase)
    KeyPair.of(key, certificate).save(folder / f"server-{response.node_id}.pem")


class _PendingKey:
    """The key file of a join that is not complete."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._path = folder / _KEY

    def has_pending_key(self) -> bool:
        return files.exists(self._path)

    def pending_key(self) -> ec.EllipticCurvePrivateKey:
        files.make_private_dir(self._folder)
        if files.exists(self._path):
            return load_key(files.read_private(self._path), str(self._path))
        key = new_key()
        files.write_private(self._path, key_pem(key))
        return key

    def discard_pending_key(self) -> None:
        files.remove(self._path)
