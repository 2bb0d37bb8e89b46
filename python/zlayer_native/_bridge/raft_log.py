"""The servers' durable log, as a class of its own."""

from zlayer_native._native import RaftLog, RaftLogRepair

__all__ = ["RaftLog", "RaftLogRepair"]
