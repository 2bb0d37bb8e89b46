"""An open replicated object: its calls, and the tasks that follow and change it."""

import asyncio
import contextlib
import functools
import os
from collections.abc import AsyncIterator, Callable
from typing import Any

from zlayer_native.errors import NoLeader, OutcomeUnknown
from zlayer_native.library.replicated.calls import Call
from zlayer_native.library.replicated.committer import Committer
from zlayer_native.library.replicated.follower import Follower
from zlayer_native.library.replicated.layout import Keys
from zlayer_native.library.replicated.model import Replicated, set_link
from zlayer_native.library.replicated.reader import Reader
from zlayer_native.library.replicated.view import View
from zlayer_native.library.values.kv import KV, IfHeld
from zlayer_native.model.scalars.arguments import Duration, optional_seconds
from zlayer_native.system.supervision import start


class Copy[Model: Replicated]:
    """One process's copy of an object, on one event loop. It is the `Link` of its `instance`.

    The arguments are those of `replicated`.
    """

    def __init__(
        self,
        values: KV,
        name: str,
        kind: type[Model],
        *,
        timeout: Duration | None = None,
        if_held: IfHeld = None,
    ) -> None:
        _check_class(kind)
        self._keys = keys = Keys(name)
        self._timeout = (
            values._core.timeout if timeout is None else optional_seconds(timeout, "timeout")
        )
        self._if_held = if_held
        self._process = os.getpid()
        self._values = values
        self.instance = kind.model_construct()
        set_link(self.instance, self)
        reader = Reader(keys, kind)
        self._view = View(name, self.instance, reader.absent.piece)
        self._follower = Follower(values, keys, reader, self._view)
        self._committer = Committer(values, keys, kind, self._follower, self._view)
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def has_stopped(self) -> bool:
        """Whether this copy no longer follows the object."""
        return self._follower.error is not None

    async def open(self) -> None:
        """Load the object, and start to follow it. Call `close` even if this raises."""
        async with self._read_limit():
            # Unlike a watch, this read fails without a leader.
            await self._values.snapshot(self._keys.head)
        self._tasks = [
            start(self._follower.run(), f"follow {self._keys.name}"),
            start(self._committer.run(), f"commit to {self._keys.name}"),
        ]
        await self._follower.until_progress(0)
        self._follower.check_running()

    async def close(self, error: BaseException | None) -> None:
        """Stop. Unless the block has raised `error`, report a change outside a command."""
        if os.getpid() != self._process:
            return
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if error is None:
            self._view.check_unchanged()

    async def sync(self) -> None:
        """See `Replicated.sync`."""
        async with self._read_limit():
            await self._follower.sync()
        self._view.check_unchanged()

    async def changed(self, timeout: Duration | None) -> bool:
        """See `Replicated.changed`."""
        before = self._follower.changes
        with contextlib.suppress(TimeoutError):
            await self.wait_for(lambda: self._follower.changes != before, timeout)
        return self._follower.changes != before

    async def wait_for(self, condition: Callable[[], object], timeout: Duration | None) -> None:
        """See `Replicated.wait_for`."""
        limit = optional_seconds(timeout, "timeout")
        try:
            async with asyncio.timeout(limit):
                await self._follower.until(condition)
        except TimeoutError as error:
            error.args = error.args or (f"waited {limit} s for a change of {self._keys.name}",)
            raise
        self._follower.check_running()

    def between_commands(self, function: Callable[[], Any]) -> Any:
        """See `Replicated.between_commands`."""
        return function()

    async def call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Run a command, and return its result once this copy shows its committed effect."""
        return (await self.finished_call(function, args, kwargs)).outcome()

    async def finished_call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Call:
        """As `call`, but return the call, so that another thread can raise the command's error."""
        self._follower.check_running()
        call = Call(function, args, kwargs, self._values._fence(self._if_held))
        self._committer.add(call)
        if self._timeout is None:
            await call.finished
        else:
            try:
                async with asyncio.timeout(self._timeout):
                    await call.finished
            except TimeoutError:
                if call.finished.cancelled():  # Otherwise it has finished just in time.
                    raise self._timed_out(call) from None
        return call

    def _timed_out(self, call: Call) -> Exception:
        what = f"{call.name} of {self._keys.name} did not finish within {self._timeout} s"
        if call.may_be_stored:
            return OutcomeUnknown(
                f"{what}, and is applied once or not at all. Read the object before you call the"
                " command again"
            )
        return NoLeader(f"{what}; nothing was changed")

    @contextlib.asynccontextmanager
    async def _read_limit(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._timeout):
                yield
        except TimeoutError:
            raise NoLeader(f"{self._keys.name} was not read within {self._timeout} s") from None


@contextlib.asynccontextmanager
async def open_copy[Model: Replicated](
    values: KV, name: str, kind: type[Model], **options: Any
) -> AsyncIterator[Model]:
    """Open a copy on the running event loop; the options are those of `Copy`."""
    copy = Copy(values, name, kind, **options)
    error: BaseException | None = None
    try:
        await copy.open()
        yield copy.instance
    except BaseException as raised:
        error = raised
        raise
    finally:
        await copy.close(error)


def _check_class(kind: object) -> None:
    if not (isinstance(kind, type) and issubclass(kind, Replicated)):
        raise TypeError(f"`replicated` needs a subclass of `Replicated`, not {kind!r}")
    for name, field in kind.model_fields.items():
        if field.is_required():
            raise TypeError(f"{kind.__name__}.{name} needs a default, for the initial state")
    for name in kind.__private_attributes__:
        raise TypeError(
            f"{kind.__name__}.{name} is private, and would not be stored: make it a field"
        )
    if kind.__pydantic_custom_init__:
        raise TypeError(
            f"{kind.__name__} has an `__init__`, which would run again for each load: declare"
            " the state as fields with defaults"
        )
    for base in kind.__mro__:
        for name, member in vars(base).items():
            if isinstance(member, functools.cached_property):
                raise TypeError(
                    f"{kind.__name__}.{name} is cached, and would differ between copies: use"
                    " `property`"
                )
