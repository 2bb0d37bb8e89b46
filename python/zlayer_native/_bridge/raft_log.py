"""The servers' durable log, as a standalone class."""

from zlayer_native._native import RaftLog, RaftLogRepair

__all__ = ["RaftLog", "RaftLogRepair"]
