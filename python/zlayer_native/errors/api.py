"""Errors of the HTTP API."""

from zlayer_native.errors.base import ZLayerError


class ApiError(ZLayerError):
    """An HTTP API refused a request.

    `status` is the HTTP status, `code` a stable name, `hint` says what to do. With the code
    `revision_mismatch`, `revision` may be the current one.
    """

    #: The key or field that was refused, such as `route.host`; empty if none is named.
    field: str = ""

    def __init__(
        self,
        message: str,
        *,
        status: int = 0,
        code: str = "",
        hint: str = "",
        revision: int | None = None,
    ) -> None:
        super().__init__(message)
        self.revision = revision
        self.status = status
        self.code = code
        self.hint = hint


class Unreachable(ApiError):
    """Nothing answered at the API's address."""
