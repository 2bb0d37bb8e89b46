"""`Replicated` and `command`: what a user declares a replicated object with."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    ParamSpec,
    Protocol,
    Self,
    TypeVar,
    cast,
    overload,
)

from pydantic import BaseModel, ConfigDict

from zlayer_native._public import public
from zlayer_native.client.coordination.lock import Duration
from zlayer_native.client.replicated.codec import JSON_CONFIG
from zlayer_native.errors import ZLayerError

_P = ParamSpec("_P")
_T = TypeVar("_T")
_Result_co = TypeVar("_Result_co", covariant=True)

#: Kinds of parameters that a command may have. Arguments are stored by name.
_NAMED = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)


class Link(Protocol):
    """The connection between an open object and its cluster.

    With asyncio, each method returns a coroutine. Without, it blocks and returns the result.
    """

    def call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Any: ...  # noqa: D102
    def sync(self) -> Any: ...  # noqa: D102
    def changed(self, timeout: Duration | None) -> Any: ...  # noqa: D102
    def wait_for(self, condition: Callable[[], object], timeout: Duration | None) -> Any: ...  # noqa: D102
    def between_commands(self, function: Callable[[], Any]) -> Any: ...  # noqa: D102


class Blocking(Protocol):
    """Matches the subclasses of `blocking.Replicated`."""

    def _blocks(self) -> None: ...


class Method(Protocol[_P, _Result_co]):
    """For type checkers: a method that is awaited, except in a `blocking.Replicated`."""

    @overload
    def __get__(self, instance: None, owner: type, /) -> Self: ...
    @overload
    def __get__(self, instance: Blocking, owner: type, /) -> Callable[_P, _Result_co]: ...
    @overload
    def __get__(
        self, instance: object, owner: type, /
    ) -> Callable[_P, Coroutine[Any, Any, _Result_co]]: ...


def _awaitable(method: Callable[Concatenate[Any, _P], _T]) -> Method[_P, _T]:
    return cast("Method[_P, _T]", method)


def command(method: Callable[Concatenate[Any, _P], _T]) -> Method[_P, _T]:
    """Mark a method of a `Replicated` class as a command: the only way to change the object.

    Calling a command of an open object stores the call in the cluster. Every copy then runs the
    method once, in the same order, and the caller gets its result or exception. The method must
    depend only on the object and its arguments: no clocks, random numbers or I/O.
    On an instance that you create yourself, as in a unit test, it is an ordinary method.

    A call survives changes of leader. Once it may have been stored, it waits until the cluster
    answers again. A cancelled call takes effect once or not at all. A call can also raise:

    * `InvalidRequest`: an argument can't be stored; nothing was changed.
    * `LimitReached`: the store of values is full; nothing was changed.
    * `NoLeader`: there was no leader for 30 s; nothing was changed.
    * `ResultLost`: the command was applied, but its result or exception can't be delivered.
    * `OutcomeUnknown`: the command was applied once or not at all, and the copy can't tell which.
    * `CopyDiverged`, `ClassMismatch`: this copy has stopped. If it stopped during the call, the
      command was applied once or not at all, and the message says so.

    Raises:
        TypeError: the method is not a plain `def`, or has parameters without names.
    """
    if not inspect.isfunction(method) or any(
        is_kind(method)
        for is_kind in (
            inspect.iscoroutinefunction,
            inspect.isgeneratorfunction,
            inspect.isasyncgenfunction,
        )
    ):
        raise TypeError(f"a command must be a plain `def` method that returns, not {method!r}")
    for parameter in list(inspect.signature(method).parameters.values())[1:]:
        if parameter.kind not in _NAMED:
            raise TypeError(
                f"command {method.__qualname__} has the {parameter.kind.description} parameter"
                f" `{parameter.name}`: arguments are stored by name, so use an ordinary parameter"
            )

    @functools.wraps(method)
    def call(self: Replicated, /, *args: Any, **kwargs: Any) -> Any:
        if (link := _link_of(self)) is None:
            return method(self, *args, **kwargs)
        return link.call(call, args, kwargs)

    call.__dict__["is_command"] = True
    return cast("Method[_P, _T]", call)


@public
class Replicated(BaseModel):
    """Base of a pydantic model that the cluster replicates; open it with `replicated`.

    ```python
    class Counter(zl.Replicated):
        value: int = 0

        @zl.command
        def add(self, amount: int) -> int:
            self.value += amount
            return self.value


    async with client.replicated("app/counter", Counter) as counter:
        print(await counter.add(1), counter.value)
    ```

    Each process has a copy of the object. Reading a field is local, and may miss the newest
    commands of other processes. Every field needs a default. Once a copy has stopped with
    `CopyDiverged` or `ClassMismatch`, its methods and fields raise that error.
    """

    # Slots are not part of the model: they are not compared, copied or serialized.
    __slots__ = ("__link__", "__stopped_by__")

    model_config = ConfigDict(**JSON_CONFIG, validate_assignment=True)

    @_awaitable
    def sync(self) -> None:
        """Wait until this copy has every command that was acknowledged to any process so far.

        Raises:
            NoLeader: there is no leader.
        """
        return cast("None", _open_link(self).sync())

    @_awaitable
    def changed(self, timeout: Duration | None = None) -> None:
        """Wait until this copy has applied another command, or was loaded again.

        Raises:
            TimeoutError: `timeout` has passed; it is in seconds, or text such as `30s`.
        """
        return cast("None", _open_link(self).changed(timeout))

    @_awaitable
    def wait_for(self, condition: Callable[[], object], timeout: Duration | None = None) -> None:
        """Wait until `condition()` is true; it is checked now, and whenever this copy changes.

        Raises:
            TimeoutError: `timeout` has passed; it is in seconds, or text such as `30s`.
        """
        return cast("None", _open_link(self).wait_for(condition, timeout))

    def between_commands(self, function: Callable[[], _T]) -> _T:
        """Return `function()`, and apply no command while it runs. The function must only read.

        Without asyncio, another thread applies the commands. Use this to iterate over a field, or
        to read several fields that must agree. It is never awaited.
        """
        if (link := _link_of(self)) is None:  # Inside a command, or in a unit test.
            return function()
        return cast("_T", link.between_commands(function))

    def __copy__(self) -> Self:
        # The commands of a shallow copy would change the lists and dictionaries of the open object.
        return super().__copy__() if _link_of(self) is None else self.__deepcopy__()

    def __deepcopy__(self, memo: dict[int, Any] | None = None) -> Self:
        _check_running(self)
        return self.between_commands(functools.partial(super().__deepcopy__, memo))

    if not TYPE_CHECKING:  # Otherwise type checkers would accept any attribute.

        def __setattr__(self, name: str, value: object) -> None:
            if _link_of(self) is not None:
                raise AttributeError(
                    f"can't set {type(self).__name__}.{name}: other copies would not see the"
                    " change; make it in a method that is marked with `@command`"
                )
            if name.startswith("_") and not name.endswith("__"):
                raise AttributeError(
                    f"{type(self).__name__}.{name} is private, and would not be stored: make it a"
                    " field"
                )
            super().__setattr__(name, value)

        def __getattr__(self, name: str) -> object:
            if name in type(self).__pydantic_fields__:
                _check_running(self)
            return super().__getattr__(name)

        def model_dump(self, **options: object) -> dict[str, Any]:
            """Return the state as a dictionary; see pydantic."""
            _check_running(self)
            return super().model_dump(**options)

        def model_dump_json(self, **options: object) -> str:
            """Return the state as JSON; see pydantic."""
            _check_running(self)
            return super().model_dump_json(**options)


def set_link(view: Replicated, link: Link) -> None:
    """Make an instance an open object: its commands go to the cluster from now on."""
    object.__setattr__(view, "__link__", link)


def show_state(view: Replicated, state: Replicated) -> None:
    """Make the fields of an open object those of `state`, the instance that commands run on."""
    object.__setattr__(view, "__dict__", state.__dict__.copy())
    object.__setattr__(view, "__pydantic_extra__", state.__pydantic_extra__)


def show_error(view: Replicated, error: BaseException) -> None:
    """Make the fields of an open object raise `error`, so that nobody reads a stopped copy."""
    object.__setattr__(view, "__stopped_by__", error)
    object.__setattr__(view, "__dict__", {})


def _slot(instance: Replicated, name: str) -> Any:
    try:  # `getattr` would call pydantic's `__getattr__` for an empty slot, which is slow.
        return object.__getattribute__(instance, name)
    except AttributeError:
        return None


def _link_of(instance: Replicated) -> Link | None:
    return cast("Link | None", _slot(instance, "__link__"))


def _open_link(instance: Replicated) -> Link:
    if (link := _link_of(instance)) is None:
        kind = type(instance).__name__
        raise ZLayerError(
            f"this {kind} is not replicated: open one with `replicated(NAME, {kind})`"
        )
    return link


def _check_running(instance: Replicated) -> None:
    if (error := _slot(instance, "__stopped_by__")) is not None:
        raise error.with_traceback(None)
