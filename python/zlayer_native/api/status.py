"""The cluster's status, without the figures that this server can't know."""

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.model.generated.views import Status, WorkerCounts


def shown_status(core: Server) -> Status:
    """Return the status. On a follower, the fields that only the leader observes are None."""
    status = parse(core.status())
    if follows_heartbeats(status):
        return status
    workers: WorkerCounts = {**status["workers"], "connected": None}
    return {
        **status,
        "workers": workers,
        "ttl_ms": None,
        "beats_per_second": None,
        "expiry_held": None,
    }


def follows_heartbeats(status: Status) -> bool:
    """Whether the core tracks heartbeats: the leader does, and every node in mode `static`."""
    return status.get("consistency") != "stale"
