"""Limits of what one worker, and all of them, may use of a server's worker port."""

from __future__ import annotations

from zlayer_native.config import registry
from zlayer_native.config.fields import Count, Rate
from zlayer_native.config.model import Model


@registry.block("the block cluster.worker_limits")
class WorkerLimits(Model):
    """Limits of the worker port that depend on the fleet. The others are fixed.

    Attributes:
        connections_max: worker connections in all; twice the fleet, since all may reconnect.
        connections_per_source_max: of one source address; a fleet behind one NAT needs them all.
        beats_per_second_per_worker: reports a second of one worker; 0 sets no limit.
        bytes_per_second_per_worker: bytes a second that one connection may send, apart from logs
            and reports of its replicas; 0 sets no limit.
    """

    connections_max: Count = 20_000
    connections_per_source_max: Count = 16_000
    beats_per_second_per_worker: Rate = 10
    bytes_per_second_per_worker: Rate = 65_536
