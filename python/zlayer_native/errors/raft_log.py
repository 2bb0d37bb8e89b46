"""Errors of `RaftLog`."""

from __future__ import annotations

from zlayer_native.errors.base import ZLayerError


class RaftLogError(ZLayerError):
    """Base class of the errors of a `RaftLog`."""


class RaftLogInUse(RaftLogError):
    """Another `RaftLog` has the folder open, in this process or another."""


class NotARaftLog(RaftLogError):
    """The folder holds a server's log, other files, or a newer format. It was not changed."""


class RaftLogDamaged(RaftLogError):
    """Stored entries are damaged or missing. Nothing was repaired or skipped."""


class RaftLogGap(RaftLogError):
    """An index would leave a gap, is taken, or is not in the log. Nothing was changed."""


class EntryTooLarge(RaftLogError):
    """An entry, or the entries of one call, are over the limit. Nothing was appended."""


class RaftLogFull(RaftLogError):
    """The entries would exceed the log's `bytes_max`. Nothing was appended."""


class RaftLogFailed(RaftLogError):
    """The file system failed. An open log stops permanently; its last change may be stored."""
