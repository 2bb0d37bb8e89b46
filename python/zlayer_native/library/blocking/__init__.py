"""The library without asyncio. Programs import these names from `zlayer_native.blocking`."""

lazy from zlayer_native.library.blocking.access import ClusterAccess
lazy from zlayer_native.library.blocking.elections import Leadership
lazy from zlayer_native.library.blocking.iterators import ClosableIterator
lazy from zlayer_native.library.blocking.locks import Lock
lazy from zlayer_native.library.blocking.values import KV
lazy from zlayer_native.library.blocking.work_queue import WorkQueue

__all__ = ["KV", "ClosableIterator", "ClusterAccess", "Leadership", "Lock", "WorkQueue"]
