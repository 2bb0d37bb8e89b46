"""Packs and uploads the outputs or the checkpoint of one task from its folder to the servers."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ArtifactError
from zlayer_native.model.output.lines import OUTPUTS_WAIT
from zlayer_native.replicas.isolation.bulkhead import Bulkhead, Overdue
from zlayer_native.replicas.isolation.faults import is_expected, printable
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.system.backoff import backoff
from zlayer_native.system.supervision import first_of
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.model.generated.session import TaskOutcome

#: Seconds allowed for packing, and for storing as a whole, before the task fails.
PACK_SECS, STORE_SECS = 3600, 86_400
#: Seconds allowed for storing once the lane has been stopped.
STOPPED_SECS = 120
#: Seconds allowed for storing a checkpoint after a stop. It may represent days of work.
CHECKPOINT_STOPPED_SECS = 600
#: Seconds allowed for storing after `job cancel --now`: enough for a few small files.
KILLED_SECS = 5
#: Seconds between checks of a folder that is being packed after a stop.
_POLL_SECS = 1.0
#: Initial and maximum seconds between attempts.
_RETRY_SECS_MIN, _RETRY_SECS_MAX = 0.25, 10.0
#: Seconds before a problem other than a full disk is reported: it may just be an election.
_QUIET_SECS = 15.0


class Storing:
    """Packs and uploads the outputs of an ended task, retrying while success is possible.

    Args:
        outcome: the task's outcome.
        file: where to write the archive.
        stopped: set once its lane has been stopped, for example by a cancellation.
        killed: set once the lane must stop immediately.
        on_trouble: receives the reason why storing makes no progress.
        write_log: appends a line to the log of its lane.
    """

    #: The field of the outcome that names the archive, and what the log calls it.
    _field, _noun = "output", "outputs"

    def __init__(
        self,
        outcome: TaskOutcome,
        file: Path,
        stopped: asyncio.Event,
        killed: asyncio.Event,
        on_trouble: Callable[[str], None],
        write_log: Callable[[str], Awaitable[None]],
    ) -> None:
        self._outcome, self._file, self._stopped, self._killed = outcome, file, stopped, killed
        self._on_trouble, self._write_log = on_trouble, write_log
        self._has_succeeded = outcome["end"] == "succeeded"
        #: Why the last attempt failed.
        self._last_error = "it takes too long"

    async def run(self, session: Session | None, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Return the changes to the outcome. `arguments` are passed to the step `collect`."""
        try:
            async with asyncio.timeout(STORE_SECS):
                return await first_of(
                    self._store_with_retries(session, arguments), self._time_out_after_stop()
                )
        except TimeoutError:
            return await self._report_failure(
                f"not stored in {STORE_SECS // 3600} hours: {self._last_error}"
            )
        finally:
            self._file.unlink(missing_ok=True)

    async def _store_with_retries(
        self, session: Session | None, arguments: Mapping[str, Any]
    ) -> dict[str, Any]:
        began = time.monotonic()
        delays = backoff(_RETRY_SECS_MIN, _RETRY_SECS_MAX)
        has_logged = False
        fence = self._outcome["fence"]
        packed = None
        while True:
            try:
                packed = packed or await self._pack(arguments)
                if not packed:
                    return await self._found_nothing()
                output = {"sha256": packed["sha256"], "size": packed["size"]}
                if session is not None:
                    await session.keep_output(packed["sha256"], packed["size"], self._file, fence)
                break
            except Exception as error:
                if not is_expected(error):
                    raise
                kind = _error_kind(error)
                if kind in ("version", "too_large"):
                    return await self._report_failure(str(error))
                if not packed or kind == "corrupt":
                    packed = None
                    self._file.unlink(missing_ok=True)
                self._last_error = str(error)
            if kind == "disk" and self._stopped.is_set():
                return await self._give_up()
            if kind == "disk" or time.monotonic() - began >= _QUIET_SECS:
                self._on_trouble(self._last_error)
                if not has_logged:
                    has_logged = True
                    await self._write_log(f"{OUTPUTS_WAIT}{self._last_error}")
            waits = [] if self._stopped.is_set() else [self._stopped.wait()]
            await first_of(asyncio.sleep(next(delays), True), *waits)
        for line in packed["left_out"]:
            await self._log_line(line)
        failure = await self._report_failure(packed["problem"]) if packed["problem"] else {}
        return {self._field: output} | failure

    async def _pack(self, arguments: Mapping[str, Any]) -> Any:
        extra = {"file": self._file, "fence": self._outcome["fence"]}
        # A user's path may hang. Probe it first: a stuck thread costs less than a stuck process.
        folder = arguments["folder"]
        await Bulkhead("", self._outcome["fence"]).look_up(folder, os.path.exists, folder)
        try:
            async with asyncio.timeout(PACK_SECS):
                extra["has_succeeded"] = self._has_succeeded
                packing = run_step("collect", {**arguments, **extra})
                return await first_of(packing, self._watch_after_stop(folder))
        except TimeoutError:
            raise Failure(f"packing took more than {PACK_SECS // 60} minutes", "version") from None

    async def _watch_after_stop(self, folder: str) -> None:
        """Once the replica is stopped, keep probing the folder, and raise `Overdue` if it hangs.

        The extra time after a stop is meant for large files, not for a hung file system.
        """
        await self._stopped.wait()
        while True:
            await asyncio.sleep(_POLL_SECS)
            try:  # A network file system can't answer this from its cache.
                await Bulkhead("", self._outcome["fence"]).look_up(folder, os.statvfs, folder)
            except OSError as error:
                if isinstance(error, Overdue):
                    raise

    async def _found_nothing(self) -> dict[str, Any]:
        return {}

    def _secs_after_stop(self) -> float:
        return STOPPED_SECS

    async def _time_out_after_stop(self) -> dict[str, Any]:
        async def after(event: asyncio.Event, secs: float) -> None:
            await event.wait()
            await asyncio.sleep(secs)

        await first_of(
            after(self._stopped, self._secs_after_stop()), after(self._killed, KILLED_SECS)
        )
        return await self._give_up()

    async def _give_up(self) -> dict[str, Any]:
        """Stop trying to store the files, since the job's replica has been stopped.

        A task that succeeded then counts as interrupted, because its outputs are missing.
        """
        await self._log_line(f"not stored, and left on this node: {self._last_error}")
        return {"end": "interrupted"} if self._has_succeeded else {}

    async def _report_failure(self, reason: str) -> dict[str, Any]:
        reason = printable(reason)
        await self._log_line(reason)
        return {"end": {"no_output": reason[:200]}} if self._has_succeeded else {}

    async def _log_line(self, text: str) -> None:
        await self._write_log(f"{self._noun} of task {self._outcome['first']}: {text}")


class StoringCheckpoint(Storing):
    """Stores a task's checkpoint. A failure to do so never changes how the task has ended."""

    _field = _noun = "checkpoint"

    async def run(  # noqa: D102 - see Storing
        self, session: Session | None, arguments: Mapping[str, Any]
    ) -> dict[str, Any]:
        self._has_succeeded = False
        stored = await super().run(session, {**arguments, "is_checkpoint": True})
        if not stored:
            start = "with the earlier one" if arguments["replaces"] else "without one"
            await self._log_line(f"none was stored, so the next attempt starts {start}")
        return stored

    async def _found_nothing(self) -> dict[str, Any]:
        await self._log_line("the task has left no such file")
        return {}

    def _secs_after_stop(self) -> float:
        return CHECKPOINT_STOPPED_SECS


async def store_files(
    session: Session | None,
    outcome: TaskOutcome,
    facts: Mapping[str, Any],
    max_bytes: int,
    arguments: tuple[
        Path, asyncio.Event, asyncio.Event, Callable[[str], None], Callable[[str], Awaitable[None]]
    ],
) -> dict[str, Any]:
    """Store the outputs and the checkpoint of a task; return the changes to its outcome.

    `facts` describes its lane, and `arguments` are the remaining arguments of `Storing`.
    """
    place = {
        "folder": facts["folder"],
        "below": facts.get("below", ""),
        "ids": facts["ids"],
        "is_contained": facts.get("is_contained", False),
        "anchor": facts.get("anchor"),
        "max_bytes": max_bytes,
    }

    async def checkpoint() -> dict[str, Any]:
        if "checkpoint" not in facts:
            return {}
        extra = {"patterns": facts["checkpoint"], "replaces": facts.get("has_resumed", False)}
        return await StoringCheckpoint(outcome, *arguments).run(session, place | extra)

    # Store the checkpoint before the outputs, since time may be short. A successful member of a
    # gang needs one too, since another member may still fail.
    is_needed = outcome["end"] != "succeeded" or facts.get("is_gang")
    changes = await checkpoint() if is_needed else {}
    if facts["outputs"]:
        artifact = facts["artifact"] if facts["is_own"] else None
        extra = {"patterns": facts["outputs"], "artifact": artifact}
        changes |= await Storing(outcome, *arguments).run(session, place | extra)
    # The task now counts as failed because its outputs weren't stored, so it needs its checkpoint
    # after all.
    if not is_needed and "end" in changes:
        changes |= await checkpoint()
    return changes


def _error_kind(error: Exception) -> str:
    if isinstance(error, Failure):
        return error.blame
    if isinstance(error, Overdue):
        return "disk"
    return error.reason if isinstance(error, ArtifactError) else "node"
