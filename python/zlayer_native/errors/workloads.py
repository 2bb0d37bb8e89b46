"""Errors of artifacts, rollouts, jobs, commands in replicas, and drains."""

from zlayer_native.errors.base import ZLayerError


class ArtifactError(ZLayerError):
    """An artifact could not be stored or fetched.

    `reason` is `missing` (no server has it), `unavailable` (too few servers answer), `refused`,
    `too_large`, `disk` or `corrupt` (the content does not match its hash).
    """

    def __init__(self, message: str, *, reason: str = "unavailable") -> None:
        super().__init__(message)
        self.reason = reason


class RolloutFailed(ZLayerError):
    """A rollout failed.

    `phase` is `rolled_back`, or `held` until an operator decides.
    """

    def __init__(self, message: str, *, phase: str = "") -> None:
        super().__init__(message)
        self.phase = phase


class RolloutTimeout(ZLayerError, TimeoutError):
    """A service did not reach its desired state in time; the rollout continues."""


class JobFailed(ZLayerError):
    """The run with the number `run` did not succeed; `state` is `failed` or `cancelled`."""

    def __init__(self, message: str, *, run: int = 0, state: str = "") -> None:
        super().__init__(message)
        self.run = run
        self.state = state


class JobTimeout(ZLayerError, TimeoutError):
    """A run did not end in time; it continues."""


class ExecTimeout(ZLayerError, TimeoutError):
    """A command in a replica did not end in time, and is being stopped.

    Attributes:
        stdout: what it has written to standard output.
        stderr: what it has written to standard error.
    """

    def __init__(self, message: str, *, stdout: bytes = b"", stderr: bytes = b"") -> None:
        super().__init__(message)
        self.stdout, self.stderr = stdout, stderr


class DrainTimeout(ZLayerError, TimeoutError):
    """A node still had `replicas` when the timeout expired; the drain continues."""

    def __init__(self, message: str, *, replicas: int = 0) -> None:
        super().__init__(message)
        self.replicas = replicas
