"""The same cluster for code without asyncio: `with blocking.Cluster.open(config) as cluster: …`.

A `zlayer_native.Cluster` runs on an event loop in a background thread, and calls block until it
answers. A `with` block can't be cancelled from another thread, so check the lock's `lost` event;
leaving the block raises `LockLost` if the lock was lost.
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from zlayer_native.blocking.access import Client, ClusterAccess
    from zlayer_native.blocking.cluster import Cluster
    from zlayer_native.blocking.compat import Values
    from zlayer_native.blocking.jobs import ClusterJobs
    from zlayer_native.blocking.kv import KV
    from zlayer_native.blocking.locks import Lock
    from zlayer_native.blocking.secrets import ClusterSecrets
    from zlayer_native.blocking.services import ClusterServices

# Those that have no home below are names of `compat`.
__all__ = [
    "KV",
    "Client",
    "Cluster",
    "ClusterAccess",
    "ClusterJobs",
    "ClusterSecrets",
    "ClusterServices",
    "Lock",
    "Values",
]

#: Module of each name, imported when the name is first used: a worker needs no `Cluster`.
_HOMES = {
    "Client": "access",
    "ClusterAccess": "access",
    "Cluster": "cluster",
    "KV": "kv",
    "Lock": "locks",
    "ClusterJobs": "jobs",
    "ClusterSecrets": "secrets",
    "ClusterServices": "services",
}


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    home = _HOMES.get(name, "compat")
    value: object = getattr(importlib.import_module(f"{__name__}.{home}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted(_HOMES)
