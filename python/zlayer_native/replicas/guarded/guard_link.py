"""The connection to the guard, and the states of replicas that arrive over it."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.guard import GuardClient, GuardGone, GuardSilent, end_guard
from zlayer_native.replicas.guard_health import GuardHealth
from zlayer_native.replicas.guard_program import find_guard, is_run_by
from zlayer_native.replicas.isolation.bulkhead import activity
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn, start

_WAITS_FOR_GUARD = "waiting for the guard"

_log = get_logger("zlayer_native.replicas.guard_driver")


class GuardLink:
    """Connects to the guard when asked, upgrades it, and follows its replicas until it exits.

    Args:
        folder: the folder of the guard.
        health: counts the guard's deaths.
        on_states: called with the new states of replicas.
        on_exit: called when the guard has exited, while `states` still has its replicas.
        wake: called after any change of `states`.
    """

    def __init__(
        self,
        folder: Path,
        health: GuardHealth,
        *,
        on_states: Callable[[Sequence[Mapping[str, Any]]], None],
        on_exit: Callable[[], None],
        wake: Callable[[], None],
    ) -> None:
        self._folder, self._health = folder, health
        self._on_states, self._on_exit, self._wake = on_states, on_exit, wake
        self.client: GuardClient | None = None
        #: The state of each replica as the guard last reported it, by fence.
        self.states: dict[int, dict[str, Any]] = {}
        #: Serializes connecting to the guard: a step of the runner and a request for logs may both
        #: try it at once.
        self._connecting = asyncio.Lock()
        self._follower: asyncio.Task[None] | None = None
        self._is_ending = False

    @property
    def spec_version(self) -> int:
        """The latest version of a specification that the guard reads; 0 without a guard."""
        return 0 if self.client is None else self.client.spec_version

    def live_names(self) -> dict[int, str]:
        """Return the name of each replica that has not ended, by fence."""
        states = self.states.items()
        return {fence: state["replica"] for fence, state in states if state["phase"] != "ended"}

    async def connected(self) -> GuardClient:
        """Return the connection, shielded so that a cancelled caller can't leave it half open."""
        if self.client is not None:
            return self.client
        return await asyncio.shield(start(self.connect()))

    async def connect(self) -> GuardClient:
        """Return the connection, after starting the guard if none runs."""
        async with self._connecting:
            if self.client is not None:
                return self.client
            guard = await GuardClient.open(self._folder)
            try:
                await _upgrade_if_outdated(guard)
                self.states = {state["fence"]: state for state in await guard.list()}
            except BaseException:
                await guard.close()
                raise
            self.client = guard
            self._follower = spawn(self._follow(guard), "zlayer-guard-states")
            return guard

    async def _follow(self, guard: GuardClient) -> None:
        """Keep the states up to date until the guard ends."""
        try:
            async for name, state in guard.watch():
                if state is None:
                    fence = int(name.rpartition(".")[2])
                    if "is_survivor" in self.states.pop(fence, ()):
                        self._health.losses += 1
                else:
                    self.states[state["fence"]] = state
                    self._on_states([state])
                self._wake()
        except GuardGone:
            if not self._is_ending:
                _log.warning("the guard exited, which stopped all replicas")
                self._health.note_death(guard.hello["pid"], self.states)
            # All replicas ended with the guard.
            self.client = None
            self._on_exit()
            self.states.clear()
            await guard.close()
            self._wake()

    async def ask_to_start(self, guard: GuardClient, spec: dict[str, Any]) -> None:
        """Ask the guard to start a replica, and wait for the response even if cancelled.

        Until the guard has responded, the replica may still start.
        """

        async def ask() -> None:
            while spec["fence"] not in self.states:
                with contextlib.suppress(GuardSilent), activity(spec["fence"], _WAITS_FOR_GUARD):
                    # The watch may have reported a later state, such as a short run's end.
                    self.states.setdefault(spec["fence"], await guard.start(spec))

        asking = start(ask())
        try:
            await asyncio.shield(asking)
        except asyncio.CancelledError:
            await asyncio.wait([asking])
            raise

    async def stop(self, fence: int) -> None:
        """Ask the guard to stop a replica, if it has that replica."""
        if self.client is not None and fence in self.states:
            await self.client.stop(self.states[fence]["replica"], fence)

    async def write_line(self, fence: int, text: str) -> None:
        """Append to the stream `guard` of a started replica's log, ignoring errors."""
        with contextlib.suppress(ZLayerError):
            if self.client is not None and fence in self.states:
                await self.client.write(self.states[fence]["replica"], fence, "guard", text)

    async def shut_down(self) -> None:
        """Shut down the guard and all its replicas."""
        self._is_ending = True
        await self._finish_connecting()
        if self.client is not None:
            with contextlib.suppress(ZLayerError):
                try:
                    await self.client.shutdown()
                except GuardSilent as error:
                    _log.warning("replicas may still be running", why=str(error))
                    return
                # The guard exits with its last replica, which closes the connection.
                if self._follower is not None:
                    await asyncio.wait({self._follower})
        else:
            # A guard may have been started a moment ago, without a connection to it yet.
            with contextlib.suppress(ZLayerError, OSError):
                await end_guard(self._folder)
        self.states.clear()

    async def close(self) -> None:
        """Close the connection. The guard and its replicas keep running."""
        await self._finish_connecting()
        if self._follower is not None:
            self._follower.cancel()
        if self.client is not None:
            await self.client.close()
            self.client = None

    async def _finish_connecting(self) -> None:
        """Wait for a connection attempt that a cancelled start began."""
        async with self._connecting:
            pass


async def _upgrade_if_outdated(guard: GuardClient) -> None:
    """Make the guard re-exec as the installed program, if it runs another.

    Replicas keep running.
    """
    try:
        program = find_guard()
        if not is_run_by(guard.hello["pid"], program):
            await guard.upgrade(program)
            _log.info("upgraded the guard", program=str(program))
    except GuardGone, GuardSilent:
        raise
    except ZLayerError as error:
        _log.warning(
            "the guard can't be upgraded, and keeps running its old version", why=str(error)
        )
