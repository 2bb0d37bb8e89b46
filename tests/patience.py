"""How long tests, and the clusters of tests, wait. Only a test that fails waits that long."""

from collections.abc import Mapping
from typing import Any

#: Seconds for any one thing to happen, on a machine that does other things too.
PATIENCE = 60.0
#: Seconds for a step that takes several such waits: a guide's command, a recovery, an old release.
LONG_PATIENCE = 2 * PATIENCE
#: Seconds for which a server may get no processor without an election. A paused or cut-off leader
#: is replaced after this time, and so it is no longer. A killed one is replaced at once.
ELECTION_TIMEOUT = 4

_LEASE_KEYS = (
    *("heartbeat_min_ttl", "heartbeat_max_ttl", "heartbeat_grace", "failover_heartbeat_ttl"),
)


def patient(cluster: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the `cluster` block of a server with timeouts that outlast a busy machine's stalls.

    The block's own values stay. The keys of leases limit each other, so one of them keeps all.
    """
    added: dict[str, Any] = {}
    mode = cluster.get("mode", "worker-tier")  # A server that has joined need not name it.
    if mode in ("raft", "worker-tier") and len(cluster.get("peers", ())) > 1:
        added["election_timeout"] = ELECTION_TIMEOUT
    if mode == "worker-tier" and cluster.keys().isdisjoint(_LEASE_KEYS):
        added["heartbeat_grace"] = int(PATIENCE)
    return added | dict(cluster)
