"""Errors of replicated objects."""

from __future__ import annotations

from zlayer_native.errors.base import ZLayerError


class ReplicationError(ZLayerError):
    """Base class of the errors of replicated objects."""


class CopyDiverged(ReplicationError):
    """A copy has stopped, because its state differs from a snapshot of the same revision."""


class ClassMismatch(ReplicationError):
    """A copy has stopped, because its class can't read a stored command, or hold the state."""


class ResultLost(ReplicationError):
    """A command was applied, but its result or exception can't be passed to its caller."""
