"""Errors of `RaftLog`."""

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


class RaftLogReadOnly(RaftLogError):
    """The log was opened with `read_only=True`. Nothing was changed."""


class FolderNotEmpty(RaftLogError):
    """The target folder of a backup already has files. Nothing was written."""


class RaftLogFailed(RaftLogError):
    """The file system failed, or is full.

    Attributes:
        is_final: True after a failed sync: the log has stopped until the process ends, and its last
            change may be stored. Otherwise nothing was stored, and the call can be repeated.
    """

    is_final: bool = False
