"""Mode `static`: a fixed list of nodes that probe each other; the lowest healthy id leads."""

from typing import TYPE_CHECKING, Annotated, Literal, Unpack

from pydantic import ValidationInfo, field_validator

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.validation.fields import (
    SERVER_ID_MAX,
    ActWith,
    LengthBounds,
    Seconds,
    ServerId,
)
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.peers import StaticPeer, peer_checks
lazy from zlayer_native.node.config.keywords import StaticKeywords

_NODES = LengthBounds(1, SERVER_ID_MAX)


@registry.mode("static")
class Static(ClusterMode):
    """Mode `static`: nodes without a log that probe each other.

    Attributes:
        node_id: ID of this node, 1..999; must match one of the peers.
        peers: all nodes, including this one.
        heartbeat_interval: seconds between two probes of a peer.
        failure_threshold: seconds without a response after which a peer is considered failed.
        act_with: number of healthy nodes, including the leader, that the leader needs to make
            changes, or `majority`. With 1, each side of a network partition continues
            independently.
    """

    mode: Literal["static"] = "static"
    node_id: ServerId
    peers: Annotated[tuple[StaticPeer, ...], _NODES, peer_checks(_NODES)]
    heartbeat_interval: Seconds = 5
    failure_threshold: Seconds = 15
    act_with: ActWith = 1

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[StaticKeywords]) -> None: ...

    @field_validator("act_with")
    @classmethod
    def _check_act_with(cls, value: int | str, info: ValidationInfo) -> int | str:
        peers = info.data.get("peers")
        if peers is not None and isinstance(value, int) and value > len(peers):
            raise field_error(
                f"{value} is more than the number of nodes in peers ({len(peers)})",
                f"1..{len(peers)}, or majority",
                sibling="peers",
            )
        return value

    @property
    def quorum(self) -> int:
        """Number of healthy nodes that the leader needs to make changes."""
        return len(self.peers) // 2 + 1 if self.act_with == "majority" else int(self.act_with)

    @field_validator("failure_threshold")
    @classmethod
    def _check_threshold(cls, value: int, info: ValidationInfo) -> int:
        interval = info.data.get("heartbeat_interval")
        if interval is not None and value <= interval:
            raise field_error(
                f"{value} s is not above heartbeat_interval ({interval} s), so healthy peers would"
                " be marked as failed",
                f"more than {interval} seconds",
                sibling="heartbeat_interval",
            )
        return value
