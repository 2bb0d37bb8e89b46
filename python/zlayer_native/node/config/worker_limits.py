"""Per-worker and total limits of a server's worker port."""

from zlayer_native.model.reporting import registry
from zlayer_native.model.validation.fields import Count, Rate
from zlayer_native.model.validation.model import Model


@registry.block("the block cluster.worker_limits")
class WorkerLimits(Model):
    """Limits of the worker port that depend on the fleet. The others are fixed.

    Attributes:
        connections_max: maximum number of worker connections. Allow twice the number of workers,
            because all of them may reconnect at once.
        connections_per_source_max: maximum number of connections from one source address. Workers
            behind one NAT share this limit.
        beats_per_second_per_worker: maximum heartbeats and other reports per second from one
            worker; 0 means no limit.
        bytes_per_second_per_worker: maximum bytes per second that one connection may send,
            excluding the logs and reports of replicas; 0 means no limit.
    """

    connections_max: Count = 20_000
    connections_per_source_max: Count = 16_000
    beats_per_second_per_worker: Rate = 10
    bytes_per_second_per_worker: Rate = 65_536
