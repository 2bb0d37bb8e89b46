"""Runs calls of commands on a private instance of the state."""

import asyncio
import contextlib
import contextvars
import copy
import io
from collections.abc import Callable, Iterator, Mapping, MappingView, Sequence
from itertools import islice
from typing import Any

from zlayer_native.errors import InvalidRequest
from zlayer_native.library.replicated.state.codec import reason
from zlayer_native.library.replicated.state.fingerprint import ATOMS
from zlayer_native.library.replicated.state.loaded import LoadedState
from zlayer_native.library.replicated.state.round_trip import Unstorable
from zlayer_native.library.values.fence import Fence

#: Items of an iterator that is an argument or a result. An endless one must not hang the process.
ITERATOR_ITEMS_MAX = 1_000_000


class Call:
    """A call of a command, which may run several times before one of its runs is committed.

    Attributes:
        fence: the locks that the caller held.
        finished: resolved once `result` or `error` is final; cancelled if the caller has left.
        may_be_stored: whether a commit with this call is in progress.

    Raises:
        InvalidRequest: an argument can't be copied.
    """

    def __init__(
        self,
        method: Callable[..., Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        fence: Fence,
    ) -> None:
        self._method = method
        self._context = contextvars.copy_context()
        self._arguments = (args, kwargs)
        self._is_immutable = ATOMS.issuperset(map(type, (*args, *kwargs.values())))
        if not self._is_immutable:
            self._arguments = self._copy("an argument", lambda: _each(_repeatable, args, kwargs))
        self.fence = fence
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.may_be_stored = False
        self.result: Any = None
        self.error: BaseException | None = None

    @property
    def name(self) -> str:
        """The command's name, with that of its class."""
        return self._method.__qualname__.rpartition("<locals>.")[2]

    def run(self, instance: object) -> None:
        """Run the command, and keep a result that shares nothing with the instance."""
        self.error = None
        args, kwargs = self._arguments
        if not self._is_immutable:
            args, kwargs = _each(_unwrapped, *copy.deepcopy(self._arguments))
        result = self._context.run(self._method, instance, *args, **kwargs)
        if type(result) in ATOMS:
            self.result = result
        else:
            self.result = _unwrapped(self._copy("the result", lambda: _repeatable(result)))

    def finish(self, error: Exception | None = None) -> None:
        """Give the caller the outcome of the last run, or else `error`."""
        if not self.finished.done():
            self.error = error or self.error
            self.finished.set_result(None)

    def outcome(self) -> Any:
        """Return the result of a finished call, or raise its error."""
        if self.error is not None:
            raise self.error
        return self.result

    def _copy(self, what: str, read: Callable[[], Any]) -> Any:
        try:
            return copy.deepcopy(read())
        except (TypeError, copy.Error) as error:
            raise InvalidRequest(
                f"{what} of {self.name} can't be copied: {reason(error)}. Nothing was changed:"
                " use plain data",
                code="invalid",
            ) from None


def run_calls(state: LoadedState, calls: Sequence[Call]) -> None:
    """Run calls in their order and save the state. A call that fails leaves no change behind."""
    try:
        for call in calls:
            call.run(state.value)
        state.save()
        return
    except Unstorable as error:
        message = f"{calls[0].name} was refused, and nothing was changed: {error}"
        failure: BaseException = InvalidRequest(message, code="invalid")
    except (Exception, SystemExit) as error:  # `sys.exit` is for the caller, not the event loop.
        failure = error
    if len(calls) == 1:
        _detach(failure)
        calls[0].error = failure
    state.revert()
    if len(calls) > 1:  # Saving after each call would cost more than to search for the culprit.
        run_calls(state, calls[: len(calls) // 2])
        run_calls(state, calls[len(calls) // 2 :])


def _detach(error: BaseException) -> None:
    """Keep the caller from reaching the private instance through an exception's data."""
    with contextlib.suppress(Exception):
        error.args, attributes = copy.deepcopy((error.args, vars(error)))
        vars(error).update(attributes)


def _each(
    convert: Callable[[Any], Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> tuple[Sequence[Any], Mapping[str, Any]]:
    return [*map(convert, args)], {name: convert(value) for name, value in kwargs.items()}


class _IteratorItems(list[Any]):
    """What an iterator has yielded."""


def _repeatable(value: Any) -> Any:
    """Replace an iterator or a dictionary's view, which can't be copied, by its items."""
    if isinstance(value, MappingView):
        return list(value)  # type: ignore[call-overload]  # Every view can be iterated.
    if not isinstance(value, Iterator) or isinstance(value, io.IOBase):
        return value
    items = _IteratorItems(islice(value, ITERATOR_ITEMS_MAX + 1))
    if len(items) > ITERATOR_ITEMS_MAX:
        raise TypeError(f"the iterator has more than {ITERATOR_ITEMS_MAX:,} items")
    return items


def _unwrapped(value: Any) -> Any:
    return iter(value) if isinstance(value, _IteratorItems) else value
