"""Errors in the work for one replica: each goes into that replica's status, and no further."""

from collections.abc import Awaitable, Callable, Container

from zlayer_native.errors import ZLayerError
from zlayer_native.system.log import get_logger

#: Used instead of a fence for work that concerns no single replica. No replica has this fence.
NODE = 0


_log = get_logger(__name__)


def is_expected(error: Exception) -> bool:
    """Return whether an error comes from the machine or the cluster, and not from a bug."""
    lacks_thread = isinstance(error, RuntimeError) and "can't start new thread" in str(error)
    is_known = isinstance(error, ZLayerError | OSError | MemoryError)
    return is_known or lacks_thread or getattr(error, "is_expected", False)


def text_of(error: Exception) -> str:
    """Describe any error for a replica's status."""
    if is_expected(error):
        return printable(str(error) or type(error).__name__)
    return printable(f"unexpected error in the worker: {type(error).__name__}: {error}")


def printable(text: str) -> str:
    """Escape a text so that it can be sent; a file name in it need not be UTF-8."""
    return text.encode(errors="backslashreplace").decode()


def log_if_unexpected(error: Exception, **fields: object) -> None:
    """Log a bug, with its traceback."""
    if not is_expected(error):
        _log.error("the work for a replica has failed unexpectedly", exc_info=error, **fields)


class Faults:
    """Catches the errors of steps that are retried, and keeps each until its step succeeds."""

    def __init__(self) -> None:
        #: Error messages, by fence and step.
        self._texts: dict[tuple[int, str], str] = {}

    def call[T, *Arguments](
        self, fence: int, doing: str, step: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T | None:
        """Return the result of a step for a replica; None if it has failed."""
        try:
            result = step(*arguments)
        except Exception as error:
            self._record(fence, doing, error)
            return None
        if self._texts:
            self._texts.pop((fence, doing), None)
        return result

    async def wait[T](self, fence: int, doing: str, step: Callable[[], Awaitable[T]]) -> T | None:
        """Like `call`, for a coroutine function."""
        try:
            result = await step()
        except Exception as error:
            self._record(fence, doing, error)
            return None
        self._texts.pop((fence, doing), None)
        return result

    def by_fence(self) -> dict[int, str]:
        """Return one error of each replica that has any."""
        return {fence: f"{doing}: {text}" for (fence, doing), text in self._texts.items()}

    def keep_only(self, fences: Container[int]) -> None:
        """Forget the errors of all other replicas."""
        for key in [key for key in self._texts if key[0] != NODE and key[0] not in fences]:
            del self._texts[key]

    def _record(self, fence: int, doing: str, error: Exception) -> None:
        if self._texts.get((fence, doing)) != (text := text_of(error)):
            self._texts[fence, doing] = text
            fields = {"step": doing} | ({"fence": str(fence)} if fence != NODE else {})
            _log.warning("can't reconcile replicas; retrying", **fields, why=text)
            log_if_unexpected(error, **fields)
