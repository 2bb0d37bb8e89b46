"""Objects with threads or connections, which only work in the process that opened them."""

import contextlib
import functools
import inspect
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, NoReturn, cast

from zlayer_native.errors import Closed, ForkedProcess, ZLayerError

#: Errors whose library frames are dropped from tracebacks: deliberate errors, and Ctrl-C.
_SHORTENED = (ZLayerError, KeyboardInterrupt)
#: Special methods that get short tracebacks too, like the public ones.
_SPECIAL = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"}


def check_process(opened_in: int, way_out: str = "open another one there, after the fork") -> None:
    """Check that this is not a forked child, where the object's threads do not exist.

    Args:
        opened_in: id of the process that opened the object.
        way_out: advice on what the child should do instead.

    Raises:
        ForkedProcess: this is another process.
    """
    if (pid := os.getpid()) != opened_in:
        raise ForkedProcess(
            f"this object was opened in process {opened_in} and used in its child {pid}: {way_out}"
        )


class _CachedAttribute(functools.cached_property[Any]):
    """A cached property that `help` and `inspect` take for an attribute, and not for a method."""

    def __set__(self, instance: object, value: object) -> None:
        vars(instance)[str(self.attrname)] = value

    def __delete__(self, instance: object) -> None:
        vars(instance).pop(str(self.attrname), None)


class ProcessBound:
    """Base of public objects that a program opens, as opposed to data that it is given.

    Their errors have short tracebacks: a deliberate error says what is wrong, and the library's
    frames would only hide the program's own line.
    """

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if not cls.__module__.startswith("zlayer_native."):
            return  # A user's subclass keeps its full tracebacks.
        for name, value in list(vars(cls).items()):
            if name in _SPECIAL or not name.startswith("_"):
                if inspect.isfunction(value):
                    setattr(cls, name, short_traceback(value))
                elif isinstance(value, property) and value.fget is not None:
                    setattr(cls, name, value.getter(short_traceback(value.fget)))
                elif type(value) is functools.cached_property:
                    attribute = _CachedAttribute(value.func)
                    attribute.__set_name__(cls, name)
                    setattr(cls, name, attribute)

    def _describe(self) -> str:
        """Return id and state for `repr`: no secrets, and no call that can fail."""
        raise NotImplementedError

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._describe()}>"

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        """Refuse to be copied or sent to another process.

        Raises:
            TypeError: always.
        """
        raise TypeError(
            f"a {type(self).__name__} can't be copied or sent to another process: open a new one"
            " in that process"
        )


def short_traceback[Function: Callable[..., Any]](function: Function) -> Function:
    """Decorate a function so that tracebacks of `ZLayerError` and Ctrl-C omit the frames inside it.

    If the function is a generator, and the program closes the underlying object during the
    iteration, the generator ends normally instead of raising `Closed`. Background tasks that
    iterate over it then don't fail.
    """
    call: Callable[..., Any]
    if inspect.iscoroutinefunction(function):

        async def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return await function(*args, **kwargs)
            except _SHORTENED as error:
                error.__traceback__ = None
                raise

    elif inspect.isasyncgenfunction(function):

        def call(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
            return _ShortTracebackIterator(function(*args, **kwargs))

    elif inspect.isgeneratorfunction(function):

        def call(*args: Any, **kwargs: Any) -> Iterator[Any]:
            has_begun = False
            with contextlib.closing(function(*args, **kwargs)) as items:
                try:
                    for item in items:
                        has_begun = True
                        yield item
                except _SHORTENED as error:
                    if not _is_end(error, has_begun):
                        error.__traceback__ = None
                        raise

    else:

        def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return function(*args, **kwargs)
            except _SHORTENED as error:
                error.__traceback__ = None
                raise

    return cast("Function", functools.wraps(function)(call))


async def each_awaited[T](read_list: Callable[[], Awaitable[list[T]]]) -> AsyncIterator[T]:
    """Yield the items of a list that is read at the first step, with short tracebacks.

    `short_traceback` around a generator would cost more for each item than reading it. And if the
    object is closed during the read, this raises `Closed`: to end normally would report no items.
    """
    try:
        items = await read_list()
    except _SHORTENED as error:
        error.__traceback__ = None
        raise
    for item in items:
        yield item


def each_returned[T](read_list: Callable[[], list[T]]) -> Iterator[T]:
    """Do as `each_awaited`, without asyncio."""
    try:
        items = read_list()
    except _SHORTENED as error:
        error.__traceback__ = None
        raise
    yield from items


class _ShortTracebackIterator(AsyncIterator[Any]):
    """Wraps an asynchronous generator to shorten its tracebacks.

    This is not itself a generator: a closing event loop closes all generators at once, and it is an
    error if one of them is closing another.
    """

    def __init__(self, items: AsyncGenerator[Any]) -> None:
        self._items = items
        self._has_begun = False

    async def __anext__(self) -> Any:
        try:
            item = await anext(self._items)
        except _SHORTENED as error:
            if _is_end(error, self._has_begun):
                raise StopAsyncIteration from None
            error.__traceback__ = None
            raise
        self._has_begun = True
        return item

    async def aclose(self) -> None:
        """Close the generator."""
        await self._items.aclose()


def _is_end(error: BaseException, has_begun: bool) -> bool:
    return isinstance(error, Closed) and (has_begun or error.is_meanwhile)
