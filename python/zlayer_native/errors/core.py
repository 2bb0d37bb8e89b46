"""Errors of the Rust core and its handles."""

from zlayer_native.errors.base import ZLayerError


class CoreError(ZLayerError):
    """The Rust core could not start, or could not do what was asked."""


class CoreStopped(CoreError):
    """The core has stopped, for example on a full disk, and every later call raises this too.

    Close the `Cluster`, remove the cause, and open it again; no acknowledged write is lost. A write
    that was in flight may have been stored. After any disk error other than a full disk, only a new
    process can open the data folder.
    """


class RemovedFromCluster(CoreStopped):
    """The core stopped because this server was permanently removed from its cluster."""


class ServerCopied(CoreStopped):
    """The core stopped, or did not start, because another machine runs as this server."""


class Closed(CoreStopped):
    """The cluster, client, worker or log was closed before or during the call."""

    def __init__(self, message: str = "", *, is_meanwhile: bool = False) -> None:
        """Create the error.

        Args:
            message: replaces the default message.
            is_meanwhile: whether the call was already in progress.
        """
        when = "meanwhile" if is_meanwhile else "before this call"
        super().__init__(message or f"this program has closed the cluster or client {when}")
        self.is_meanwhile = is_meanwhile


class ForkedProcess(ZLayerError):
    """A handle was used in a forked child, where its threads do not exist. Create it there."""


class LoadError(ZLayerError):
    """The load generator could not run."""
