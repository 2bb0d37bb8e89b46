"""An open replicated object: its calls, and the tasks that follow and compact it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import secrets
from collections.abc import AsyncIterator, Callable
from typing import Any, Generic, TypeVar

from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lock import Duration, seconds
from zlayer_native.client.replicated.follower import Follower
from zlayer_native.client.replicated.layout import Keys
from zlayer_native.client.replicated.model import Replicated, set_link
from zlayer_native.client.replicated.replay import Replay
from zlayer_native.client.replicated.sender import Sender
from zlayer_native.client.replicated.snapshots import SnapshotWriter
from zlayer_native.system.supervision import start
from zlayer_native.system.time_limits import time_limit

#: Seconds that closing waits for this copy's snapshot. Without that wait, an object that only
#: short-lived processes use would never be compacted.
_CLOSE_SECS = 15.0

_Model = TypeVar("_Model", bound=Replicated)


class Copy(Generic[_Model]):
    """One process's copy of an object, on one event loop. It is the `Link` of its `view`."""

    def __init__(self, values: KV, name: str, kind: type[_Model]) -> None:
        _check_class(kind)
        self.view = kind.model_construct()
        set_link(self.view, self)
        self._process = os.getpid()
        self._values = values
        self._keys = Keys(name)
        self._replay = Replay(self._keys, kind, secrets.token_hex(8))
        self._commands = {command.function: command for command in self._replay.commands.values()}
        self._follower = Follower(values, self._replay, self.view)
        self._writer = SnapshotWriter(values, self._replay, self._follower)
        self._sender = Sender(values, self._replay, self._follower, self._writer)
        self._following: asyncio.Task[None] | None = None

    @property
    def has_stopped(self) -> bool:
        """Whether this copy will apply no more commands."""
        return self._follower.error is not None

    async def open(self) -> None:
        """Load the object, and start to follow it. Call `close` even if this raises."""
        # Unlike a watch, this read fails without a leader, and on servers too old for `sync`.
        await self._values.snapshot(self._keys.head)
        self._following = start(self._follower.run(), f"follow {self._keys.name}")
        await self._follower.until(lambda: self._replay.loads)
        self._follower.check_running()

    async def close(self, error: BaseException | None) -> None:
        """Finish a snapshot in progress, unless `error` is a cancellation or an exit; then stop."""
        if os.getpid() != self._process:
            return
        try:
            if self._writer.task is not None and isinstance(error, Exception | None):
                await asyncio.wait([self._writer.task], timeout=_CLOSE_SECS)
        finally:
            tasks = [task for task in (self._following, self._writer.task) if task is not None]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def sync(self) -> None:
        """See `Replicated.sync`."""
        await self._follower.sync()

    async def changed(self, timeout: Duration | None) -> None:
        """See `Replicated.changed`."""
        before = self._replay.changes
        await self.wait_for(lambda: self._replay.changes != before, timeout)

    async def wait_for(self, condition: Callable[[], object], timeout: Duration | None) -> None:
        """See `Replicated.wait_for`."""
        limit = None if timeout is None else seconds(timeout, "timeout")
        try:
            async with time_limit(limit):
                await self._follower.until(condition)
        except TimeoutError as error:
            error.args = error.args or (f"waited {limit} s for a change of {self._keys.name}",)
            raise
        self._follower.check_running()

    def between_commands(self, function: Callable[[], Any]) -> Any:
        """See `Replicated.between_commands`."""
        return function()

    async def call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Store a command, and return its result once this copy has applied it."""
        if (command := self._commands.get(function)) is None:
            raise TypeError(
                f"{function.__qualname__} can't be called: it is overridden, or `@command` is not"
                " its outermost decorator"
            )
        text = command.encode(args, kwargs)
        return command.deliver(await self._sender.send(command.name, text))


@contextlib.asynccontextmanager
async def open_copy(values: KV, name: str, kind: type[_Model]) -> AsyncIterator[_Model]:
    """Open a copy on the running event loop."""
    copy = Copy(values, name, kind)
    error: BaseException | None = None
    try:
        await copy.open()
        yield copy.view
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
            f"{kind.__name__} has an `__init__`, which would run again for each snapshot: declare"
            " the state as fields with defaults"
        )
    for base in kind.__mro__:
        for name, member in vars(base).items():
            if isinstance(member, functools.cached_property):
                raise TypeError(
                    f"{kind.__name__}.{name} is cached, and would differ between copies: use"
                    " `property`"
                )
