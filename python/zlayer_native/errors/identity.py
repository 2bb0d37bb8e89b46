"""Errors of keys, certificates and enrolment."""

from zlayer_native.errors.base import ZLayerError


class IdentityError(ZLayerError):
    """A CA, key, certificate or identity directory can't be used."""


class FolderInUse(IdentityError):
    """The identity folder is in use by another worker, or by a client that enrols or renews."""


class EnrollmentError(ZLayerError):
    """Enrolment or renewal failed.

    `code` is the gRPC status name; `retryable` says whether to try again.
    """

    def __init__(self, message: str, *, code: str = "UNKNOWN", retryable: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.retryable = retryable


class ProofRefused(EnrollmentError):
    """A renewal request did not prove possession of the old key."""


class WorkerRemoved(EnrollmentError):
    """The cluster has removed this node; its certificate is not accepted any more."""

    def __init__(self, message: str) -> None:
        super().__init__(message, code="PERMISSION_DENIED")


class IdentityInUse(EnrollmentError):
    """Another process took over the session, with this identity or a copy of it."""

    def __init__(self, message: str) -> None:
        super().__init__(message, code="ABORTED")
