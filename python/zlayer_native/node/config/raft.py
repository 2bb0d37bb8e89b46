"""Mode `raft`: nodes that agree through Raft; no workers."""

from typing import TYPE_CHECKING, Annotated, Literal, Unpack

from zlayer_native.model.reporting import registry
from zlayer_native.model.validation.fields import (
    BindAddressOrNull,
    ElectionTimeout,
    LengthBounds,
    ServerId,
)
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.peers import RaftPeer, peer_checks
lazy from zlayer_native.node.config.keywords import RaftKeywords

#: Recommended maximum number of voters, since every write waits for a majority of their disks. The
#: core adds no server to a cluster of this size.
VOTERS_ADVISED_MAX = 7

_VOTERS = LengthBounds(1, 99)


@registry.mode("raft")
class Raft(ClusterMode):
    """Mode `raft`: voters that elect a leader and replicate a log.

    Attributes:
        node_id: ID of this node, 1..999; must match one of the peers.
        peers: all voters, including this node. More than seven cause a warning.
        raft_bind: `host:port` to listen on for the other voters, if different from this node's
            `raft_addr`. Port 0 selects a free port, which is announced to the other voters.
        election_timeout: seconds without a heartbeat from the leader after which this server
            starts an election; 0.7 unless set. Raise it between sites. A killed leader is replaced
            at once, and the time in which this server was stalled does not count.
    """

    mode: Literal["raft"] = "raft"
    node_id: ServerId
    peers: Annotated[tuple[RaftPeer, ...], _VOTERS, peer_checks(_VOTERS)]
    raft_bind: BindAddressOrNull = None
    election_timeout: ElectionTimeout = None

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[RaftKeywords]) -> None: ...
