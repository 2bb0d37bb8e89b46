"""The entries of `cluster.peers`, and consistency checks across them."""

import contextlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Unpack

from pydantic import ValidationInfo, ValidatorFunctionWrapHandler, WrapValidator

from zlayer_native.model.reporting.field_errors import FieldError, field_error, validated
from zlayer_native.model.reporting.origins import UntypedText
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.scalars.addresses import parse_dial
from zlayer_native.model.scalars.labels import Labels
from zlayer_native.model.validation.fields import (
    DialAddress,
    LabelMap,
    LengthBounds,
    Name,
    ServerId,
)
from zlayer_native.model.validation.model import Model
lazy from zlayer_native.node.config.keywords import StaticPeerKeywords


class RaftPeer(Model):
    """A voter of mode `raft`, or a server of a worker tier.

    Attributes:
        id: node ID, 1..999.
        raft_addr: `host:port` at which the other voters reach this peer.
        api_addr: `host:port` of this peer's HTTP API.
    """

    id: ServerId
    raft_addr: DialAddress
    api_addr: DialAddress


class StaticPeer(Model):
    """A node of a static cluster.

    Attributes:
        id: node ID, 1..999; the healthy node with the lowest ID is the leader.
        api_addr: `host:port` of this peer's HTTP API, where the other nodes probe its `/health`.
        os: operating system.
        labels: node labels (key to value), used to place replicas.
    """

    id: ServerId
    api_addr: DialAddress
    os: Name = "linux"
    labels: LabelMap = Labels()

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[StaticPeerKeywords]) -> None: ...


def peer_checks(limits: LengthBounds) -> WrapValidator:
    """Return the validator of `peers`: their number, each peer, and each against the others.

    The consistency check runs even if an individual peer is invalid.
    """

    def check(value: Any, handler: ValidatorFunctionWrapHandler, info: ValidationInfo) -> Any:
        if not isinstance(value, list | tuple):
            return handler(value)
        if not limits.low <= len(value) <= limits.high:
            raise field_error(f"got {len(value)} peers", f"{limits.low}..{limits.high}")
        peers = [_valid_fields(peer) for peer in value]
        return validated(handler, value, _conflicts(peers, info.data.get("node_id")))

    return WrapValidator(check)


def _valid_fields(peer: object) -> dict[str, int | str]:
    """Return those of a peer's id and addresses that are valid, for the consistency check."""
    raw = dict(peer) if isinstance(peer, Model | Mapping) else {}
    fields: dict[str, int | str] = {}
    peer_id = raw.get("id")
    if (
        isinstance(peer_id, UntypedText)
        and peer_id.isascii()
        and peer_id.isdigit()
        and len(peer_id) < 20
    ):
        peer_id = int(peer_id)
    if isinstance(peer_id, int) and not isinstance(peer_id, bool):
        fields["id"] = peer_id
    for key in ("raft_addr", "api_addr"):
        address = raw.get(key)
        if isinstance(address, str):
            with contextlib.suppress(ValueError):
                fields[key] = parse_dial(address)
    return fields


def _conflicts(peers: Sequence[dict[str, int | str]], own_id: int | None) -> Iterator[FieldError]:
    """Yield the conflicts between the peers. `own_id` is this node's id, if that is valid."""
    for key in ("id", "raft_addr", "api_addr"):
        seen: Counter[int | str] = Counter()
        for index, peer in enumerate(peers):
            if key not in peer:
                continue
            seen[peer[key]] += 1
            if seen[peer[key]] == 2:
                message = f"two peers have the {key} {shown(peer[key])}"
                yield (index, key), field_error(message, "one each")
    for index, peer in enumerate(peers):
        if "raft_addr" in peer and peer["raft_addr"] == peer.get("api_addr"):
            message = "the same address as raft_addr"
            yield (index, "api_addr"), field_error(message, "a port for each")
    ids = [peer["id"] for peer in peers if "id" in peer]
    if ids and own_id is not None and own_id not in ids:
        message = ", ".join(shown(peer_id) for peer_id in ids[:10])
        yield (), field_error(f"no peer has this node's id {own_id}", f"{own_id} among {message}")
