"""Admission of servers: redeems a token, signs a certificate, and encrypts the authority.

The leader automatically adds every recorded server to the Raft membership.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from zlayer_native.errors import FeatureLevelNotSpoken, InvalidRequest
from zlayer_native.identity import profiles, sealed
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.csr import check_csr
from zlayer_native.identity.keys import key_hash
from zlayer_native.identity.names import member_uri
from zlayer_native.model.certificates import SERVER_LIFE
from zlayer_native.model.scalars.addresses import is_loopback, parse_dial, split
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.validation.fields import SERVER_ID_MAX
from zlayer_native.node.admission.admission import certificate_record
from zlayer_native.node.admission.control_state import ControlState
from zlayer_native.node.admission.token_validator import TokenValidator


@dataclass(frozen=True, kw_only=True)
class ServerJoinRequest:
    """A new server's request to join, not yet checked. The token is a secret."""

    token: str
    csr: bytes
    name: str
    node_id: int
    raft_addr: str
    api_addr: str
    #: Lowest and highest feature level that the server supports; zeros if not reported.
    levels: tuple[int, int] = (0, 0)

    def __repr__(self) -> str:
        return "ServerJoinRequest(***)"


@dataclass(frozen=True, kw_only=True)
class ServerGrant:
    """The response to an admitted server. Only its CSR's key decrypts `sealed_authority`."""

    node_id: int
    token_jti: str
    certificate: bytes
    sealed_authority: bytes


class ServerAdmission:
    """Admits servers that hold a valid server token."""

    def __init__(
        self,
        authority: Authority,
        state: ControlState,
        tokens: TokenValidator,
        raft_addresses: Callable[[], Sequence[str]],
    ) -> None:
        self._authority = authority
        self._state = state
        self._tokens = tokens
        self._raft_addresses = raft_addresses

    async def admit(self, request: ServerJoinRequest) -> ServerGrant:
        """Redeem the token for the CSR's key; a repeat with the same key gets the same id.

        Raises:
            TokenInvalid: the token does not admit a server.
            TokenUsedUp: the token is genuine and has no uses left.
            InvalidRequest: the CSR or a field is invalid, servers could not reach an address, or
                the server does not support the cluster's feature level.
            KeyInUse: the key belongs to the cluster's CA or to another node.
            ServerIdTaken: the requested id is another server's.
            IdentityError: this server can't sign certificates now.
        """
        token, record = await self._tokens.validate(request.token, "server")
        raft_addr, api_addr = self._check_fields(request)
        public_key = check_csr(request.csr)
        hashed = key_hash(public_key)
        self._tokens.check_key(token, record, hashed)
        serial = profiles.new_serial()
        not_after = self._authority.worker_not_after(SERVER_LIFE)
        lowest, highest = request.levels
        try:
            outcome = await self._state.propose(
                {
                    "type": "redeem_server",
                    "jti": token.jti,
                    "id": request.node_id,
                    "name": request.name,
                    "raft_addr": raft_addr,
                    "api_addr": api_addr,
                    "certificate": certificate_record(serial, hashed, not_after),
                    "levels": {"min": lowest, "max": highest} if highest else None,
                }
            )
        except FeatureLevelNotSpoken:
            raise InvalidRequest(
                f"this version supports feature levels {lowest} to {highest}, but the cluster is"
                f" at {self._state.feature_level()}: install the version that its servers have",
                code="invalid",
            ) from None
        node_id = int(outcome["node_id"])
        certificate = self._authority.sign_server(node_id, public_key, serial=serial)
        context = member_uri(self._authority.cluster_id, "server", node_id)
        return ServerGrant(
            node_id=node_id,
            token_jti=token.jti,
            certificate=profiles.der(certificate),
            sealed_authority=sealed.seal(public_key, self._authority.export(), context),
        )

    def _check_fields(self, request: ServerJoinRequest) -> tuple[str, str]:
        if request.name and not is_name(request.name):
            raise InvalidRequest(f"name: expected {NAME_EXPECTED}", code="invalid")
        if not 0 <= request.node_id <= SERVER_ID_MAX:
            raise InvalidRequest(f"node_id: expected 1..{SERVER_ID_MAX}, or 0", code="invalid")
        raft_addr = _address("raft_addr", request.raft_addr)
        self._check_reachable(raft_addr)
        return raft_addr, _address("api_addr", request.api_addr)

    def _check_reachable(self, raft_addr: str) -> None:
        """Refuse a mix of loopback addresses and others: such servers can't reach each other."""
        for known in self._raft_addresses():
            if is_loopback(split(known)[0]) and not is_loopback(split(raft_addr)[0]):
                raise InvalidRequest(
                    f"a server of this cluster is at {known}, which no other machine can connect"
                    " to: restart it with --raft HOST:PORT (or its raft_addr) first",
                    code="invalid",
                )
            if is_loopback(split(raft_addr)[0]) and not is_loopback(split(known)[0]):
                raise InvalidRequest(
                    f"raft_addr: {raft_addr} can't be reached by the server at {known}; give this"
                    " machine's address with --raft HOST:PORT",
                    code="invalid",
                )


def _address(field: str, text: str) -> str:
    try:
        return parse_dial(text)
    except ValueError as error:
        raise InvalidRequest(f"{field}: {error}", code="invalid") from None
