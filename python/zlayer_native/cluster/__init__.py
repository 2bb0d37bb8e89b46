"""A cluster inside a Python process: members, leader, services, locks, elections, keys, values.

    async with Cluster.open(config) as cluster:
        await cluster.wait_ready()

Public names load what they need when they are first used.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from zlayer_native.cluster.access import ClusterAccess
    from zlayer_native.cluster.base import Cluster
    from zlayer_native.cluster.compat import Entry, EventsLost, Term, Values
    from zlayer_native.cluster.election import Leadership
    from zlayer_native.cluster.endpoints import Endpoint
    from zlayer_native.cluster.events import (
        EventsCompacted,
        NodeChanged,
        NodeEvent,
        NodeJoined,
        NodeLeft,
        NodeRecovered,
        NodeRemoved,
        NodeSuspect,
        NodeUnreachable,
    )
    from zlayer_native.cluster.health import ClusterHealth, Finding, Verdict
    from zlayer_native.cluster.jobs.access import ClusterJobs
    from zlayer_native.cluster.jobs.model import JobChange, JobRun, JobSummary, JobView, TaskFailure
    from zlayer_native.cluster.kv import KV, KeyValue, ValueChange
    from zlayer_native.cluster.lock import Lock
    from zlayer_native.cluster.model import LeaderInfo, Node
    from zlayer_native.cluster.replica import Replica
    from zlayer_native.cluster.secrets import ClusterSecrets, Secret, SecretChange
    from zlayer_native.cluster.service_model import (
        PlacementReason,
        ServiceChange,
        ServiceSummary,
        ServiceVersion,
        ServiceView,
    )
    from zlayer_native.cluster.service_output import OutputLine
    from zlayer_native.cluster.service_watch import ServiceState
    from zlayer_native.cluster.services import ClusterServices

#: Public name, and the module of this package that has it. `open` gives `Cluster` its `open`.
_HOMES = {
    "Cluster": "modes.open",
    "ClusterAccess": "access",
    "ClusterHealth": "health",
    "Finding": "health",
    "Verdict": "health",
    "ClusterJobs": "jobs.access",
    "JobChange": "jobs.model",
    "JobRun": "jobs.model",
    "JobSummary": "jobs.model",
    "JobView": "jobs.model",
    "TaskFailure": "jobs.model",
    "ClusterSecrets": "secrets",
    "Secret": "secrets",
    "SecretChange": "secrets",
    "ClusterServices": "services",
    "Endpoint": "endpoints",
    "EventsCompacted": "events",
    "KV": "kv",
    "KeyValue": "kv",
    "LeaderInfo": "model",
    "Leadership": "election",
    "Lock": "lock",
    "Node": "model",
    "NodeChanged": "events",
    "NodeEvent": "events",
    "NodeJoined": "events",
    "NodeLeft": "events",
    "NodeRecovered": "events",
    "NodeRemoved": "events",
    "NodeSuspect": "events",
    "NodeUnreachable": "events",
    "OutputLine": "service_output",
    "PlacementReason": "service_model",
    "Replica": "replica",
    "ServiceChange": "service_model",
    "ServiceState": "service_watch",
    "ServiceSummary": "service_model",
    "ServiceVersion": "service_model",
    "ServiceView": "service_model",
    "ValueChange": "kv",
}

# Those that have no home above are names of `compat`.
__all__ = [
    "KV",
    "Cluster",
    "ClusterAccess",
    "ClusterHealth",
    "ClusterJobs",
    "ClusterSecrets",
    "ClusterServices",
    "Endpoint",
    "Entry",
    "EventsCompacted",
    "EventsLost",
    "Finding",
    "JobChange",
    "JobRun",
    "JobSummary",
    "JobView",
    "KeyValue",
    "LeaderInfo",
    "Leadership",
    "Lock",
    "Node",
    "NodeChanged",
    "NodeEvent",
    "NodeJoined",
    "NodeLeft",
    "NodeRecovered",
    "NodeRemoved",
    "NodeSuspect",
    "NodeUnreachable",
    "OutputLine",
    "PlacementReason",
    "Replica",
    "Secret",
    "SecretChange",
    "ServiceChange",
    "ServiceState",
    "ServiceSummary",
    "ServiceVersion",
    "ServiceView",
    "TaskFailure",
    "Term",
    "ValueChange",
    "Values",
    "Verdict",
]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    home = _HOMES.get(name, "compat")
    value: object = getattr(importlib.import_module(f"{__name__}.{home}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted(_HOMES)
