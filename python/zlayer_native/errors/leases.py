"""Errors of `LeaseTable`."""

from zlayer_native.errors.base import ZLayerError


class LeaseError(ZLayerError):
    """A lease operation failed."""


class LeaseTableFull(LeaseError):
    """The lease table is at its capacity."""


class StaleLease(LeaseError):
    """The handle's lease ended: it expired or was revoked."""

    def __init__(self, message: str, *, handle: int | None = None) -> None:
        super().__init__(message)
        self.handle = handle
