"""Errors of replicated objects."""

from zlayer_native.errors.base import ZLayerError


class ReplicationError(ZLayerError):
    """Base class of the errors of replicated objects."""


class CopyDiverged(ReplicationError):
    """A process has changed its copy outside a command. The change is undone, and not stored."""


class ClassMismatch(ReplicationError):
    """A copy has stopped, because its class can't read the stored state."""
