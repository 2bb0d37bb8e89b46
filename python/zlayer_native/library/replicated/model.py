"""`Replicated` and `command`: what a user declares a replicated object with."""

import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Protocol,
    Self,
    cast,
    overload,
)

from pydantic import BaseModel, ConfigDict

from zlayer_native._public import public
from zlayer_native.errors import ZLayerError
from zlayer_native.library.replicated.state.codec import JSON_CONFIG
from zlayer_native.model.scalars.arguments import Duration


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


class Method[**P, Result_co](Protocol):
    """For type checkers: a method that is awaited, except in a `blocking.Replicated`."""

    @overload
    def __get__(self, instance: None, owner: type, /) -> Self: ...
    @overload
    def __get__(self, instance: Blocking, owner: type, /) -> Callable[P, Result_co]: ...
    @overload
    def __get__(
        self, instance: object, owner: type, /
    ) -> Callable[P, Coroutine[Any, Any, Result_co]]: ...


def _awaitable[**P, T](method: Callable[Concatenate[Any, P], T]) -> Method[P, T]:
    return cast("Method[P, T]", method)


def command[**P, T](method: Callable[Concatenate[Any, P], T]) -> Method[P, T]:
    """Mark a method of a `Replicated` class as a command: the only way to change the object.

    A command of an open object runs in the calling process, on a private copy of the state, and
    the changed state is then stored. If another process has changed the object meanwhile, the
    command runs again, so it must not do I/O. A command that raises changes nothing.
    On an instance that you create yourself, as in a unit test, it is an ordinary method.

    A call survives changes of leader. Once it may have been stored, it waits until the cluster
    answers again. A cancelled call takes effect once or not at all. A call can also raise:

    * `InvalidRequest`: the state would not load back the same, or an argument or the result can't
      be copied.
    * `LimitReached`: the store of values has no room for the state to grow.
    * `LockNotHeld`: the call was made under a lock or term that has ended.
    * `NoLeader`: there was no leader for 30 s, or for the `timeout` of `replicated`.
    * `CopyDiverged`: this process had changed a field outside a command.
    * `ClassMismatch`: the class can't read the stored state, and this copy has stopped.
    * `OutcomeUnknown`: the command was applied once or not at all. After the other errors, it was
      not applied.

    Raises:
        TypeError: the method is not a plain `def`.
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

    @functools.wraps(method)
    def call(self: Replicated, /, *args: Any, **kwargs: Any) -> Any:
        if (link := _link_of(self)) is None:
            return method(self, *args, **kwargs)
        return link.call(method, args, kwargs)

    call.__dict__["is_command"] = True
    return cast("Method[P, T]", call)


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
    commands of other processes. Every field needs a default. Once a copy is closed, or has
    stopped with `ClassMismatch`, its methods and fields raise that error.
    """

    # Slots are not part of the model: they are not compared, copied or serialized.
    __slots__ = ("__link__", "__stopped_by__")

    model_config = ConfigDict(**JSON_CONFIG, validate_assignment=True)

    @_awaitable
    def sync(self) -> None:
        """Wait until this copy has every command that was acknowledged to any process so far.

        Raises:
            NoLeader: there is no leader.
            CopyDiverged: this process had changed a field outside a command.
        """
        return cast("None", _open_link(self).sync())

    @_awaitable
    def changed(self, timeout: Duration | None = None) -> bool:
        """Wait until this copy shows another state; return False if `timeout` passes first.

        `timeout` is in seconds, or text such as `30s`.
        """
        return cast("bool", _open_link(self).changed(timeout))

    @_awaitable
    def wait_for(self, condition: Callable[[], object], timeout: Duration | None = None) -> None:
        """Wait until `condition()` is true; it is checked now, and whenever this copy changes.

        Raises:
            TimeoutError: `timeout` has passed; it is in seconds, or text such as `30s`.
        """
        return cast("None", _open_link(self).wait_for(condition, timeout))

    def between_commands[T](self, function: Callable[[], T]) -> T:
        """Return `function()`, and don't update this copy meanwhile. The function must only read.

        Without asyncio, another thread updates the copy. Use this to iterate over a field, or
        to read several fields that must agree. It is never awaited.
        """
        if (link := _link_of(self)) is None:  # Inside a command, or in a unit test.
            return function()
        return cast("T", link.between_commands(function))

    def __copy__(self) -> Self:
        # The commands of a shallow copy would change the lists and dictionaries of the open object.
        return super().__copy__() if _link_of(self) is None else self.__deepcopy__()

    def __deepcopy__(self, memo: dict[int, Any] | None = None) -> Self:
        _check_running(self)
        return self.between_commands(functools.partial(super().__deepcopy__, memo))

    if not TYPE_CHECKING:  # Otherwise type checkers would accept any attribute.

        def __setattr__(self, name: str, value: object) -> None:
            _check_not_open(self, name)
            if name.startswith("_") and not name.endswith("__"):
                raise AttributeError(
                    f"{type(self).__name__}.{name} is private, and would not be stored: make it a"
                    " field"
                )
            super().__setattr__(name, value)

        def __delattr__(self, name: str) -> None:
            _check_not_open(self, name)
            super().__delattr__(name)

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
    """Make the fields of an open object those of `state`."""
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


def _check_not_open(instance: Replicated, name: str) -> None:
    if _link_of(instance) is not None:
        raise AttributeError(
            f"can't set {type(instance).__name__}.{name}: the change would not be stored; make it"
            " in a method that is marked with `@command`"
        )


def _check_running(instance: Replicated) -> None:
    if (error := _slot(instance, "__stopped_by__")) is not None:
        raise error.with_traceback(None)
