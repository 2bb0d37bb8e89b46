"""Makes a server's backups when they are due, and reports their state to the core."""

import asyncio
import contextlib
import errno
import secrets
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from zlayer_native._bridge.backup import read_work
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.backup_scratch import BACKUP_PREFIX
from zlayer_native.errors import ArtifactError, CoreStopped, ZLayerError
from zlayer_native.model.scalars.projects import shown
from zlayer_native.model.text import text
from zlayer_native.node.backups.disk import BackupDisk
from zlayer_native.node.backups.lineage import Lineage, count_restores, read_cas
from zlayer_native.node.backups.store import Backup, BackupStore, check_room
from zlayer_native.node.config import Config
from zlayer_native.node.config.backups import DEFAULT_EVERY_SECS, DEFAULT_KEEP
from zlayer_native.system.backoff import backoff
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import background_tasks
from zlayer_native.system.threads import in_thread

#: First and longest wait before a failed step is repeated, in seconds.
_RETRY_FIRST_SECS = 1
_RETRY_MAX_SECS = 60
#: A step that takes longer than the interval, within these bounds in seconds, counts as failing.
_OVERDUE_MIN_SECS = 60
_OVERDUE_MAX_SECS = 3600
_LEADER_POLL_SECS = 0.25
#: Seconds between comparisons of the newest backup with the cluster, and checks of its disk.
_LINEAGE_POLL_SECS, _DISK_POLL_SECS = 1, 10

_REMEDIES = {
    errno.ENOENT: "create or mount it",
    errno.EACCES: "give it to the server's account",
    errno.EROFS: "mount it writable, or under systemd run `zlayerd setup server`",
    errno.ENOSPC: "free some space",
}

_log = get_logger("zlayer.server")


class BackupSchedule:
    """The scheduled backups of this server, as the block `backups` configures them."""

    def __init__(self, core: Server, config: Config, cluster_id: str, server_id: int) -> None:
        settings = config.backups
        self._core = core
        self._is_enabled = settings.is_enabled
        self._every_secs = settings.every or DEFAULT_EVERY_SECS
        self._keep = settings.keep or DEFAULT_KEEP
        self._store = BackupStore(settings.folder(config.data_dir), cluster_id, server_id)
        self._scratch = config.data_dir.absolute() / "run"
        self._disk = BackupDisk(self._store.folder, self._scratch / "mounts-of-backups.json")
        self._newest: Backup | None = None
        #: The lineage of the newest backup; None if that backup is missing or damaged.
        self._lineage: Lineage | None = None
        #: The cluster's number of restores, or -1 until it is read. A restore needs a new process.
        self._restores = -1
        #: When the next backup is due, by the monotonic clock.
        self._due_at = 0.0
        self._error: str | None = None

    def metrics(self) -> dict[str, float]:
        """Return the gauges for `/metrics`."""
        gauges = {"backup_failing": float(self._error is not None)}
        if self._newest is not None:
            gauges["backup_age_seconds"] = max(time.time() - self._newest.made_at, 0)
        return gauges

    async def run(self) -> None:
        """Keep the schedule until cancelled. A restart neither adds nor postpones a backup.

        A backup is also due once the newest is useless, as after a CA rotation or a restore.
        """
        if not self._is_enabled:
            return
        await self._report(None)
        await self._until_done(self._open)
        if self._newest is not None:
            age = time.time() - self._newest.made_at
            self._due_at = time.monotonic() + self._every_secs - age
        while True:
            if self._is_newest_complete():
                await self._wait_until_due()
            await self._until_done(self._catch_up)

    async def _wait_until_due(self) -> None:
        check_disk_at = time.monotonic() + _DISK_POLL_SECS
        while not self._is_due():
            await asyncio.sleep(min(self._due_at - time.monotonic(), _LINEAGE_POLL_SECS))
            if time.monotonic() >= check_disk_at:
                await self._until_done(partial(in_thread, self._disk.check))
                check_disk_at = time.monotonic() + _DISK_POLL_SECS
            if await self._is_newest_useless():
                self._due_at = 0.0

    async def _is_newest_useless(self) -> bool:
        if self._lineage == Lineage(read_cas(self._core), self._restores):
            return False
        try:
            await self._core.read_barrier()  # A server that is catching up sees an earlier state.
        except CoreStopped:
            raise
        except ZLayerError:
            return False  # Without a leader, there can be no backup either.
        self._restores = count_restores(self._core)
        return self._lineage != Lineage(read_cas(self._core), self._restores)

    def _is_newest_complete(self) -> bool:
        return self._newest is not None and self._newest.is_complete

    def _is_due(self) -> bool:
        return time.monotonic() >= self._due_at

    async def _open(self) -> None:
        await in_thread(self._disk.check)
        now = time.time()
        with contextlib.suppress(FileNotFoundError):
            backups = await in_thread(partial(self._store.backups, now))
            self._newest = max((item for item in backups if item.made_at <= now), default=None)
        if self._newest is not None:
            self._lineage = await in_thread(partial(Lineage.of_backup, self._newest.state))
        await in_thread(self._store.prepare)

    async def _catch_up(self) -> None:
        """Back up and rotate. While this step fails, its retries still make each due backup."""
        await in_thread(self._disk.check)
        if not self._is_due() and await self._is_newest_useless():
            self._due_at = 0.0
        loss = await self._back_up() if self._is_due() or not self._is_newest_complete() else None
        if self._newest is not None:
            await in_thread(partial(self._store.rotate, self._keep, self._newest))
        if loss is not None:
            raise ZLayerError(loss)

    async def _back_up(self) -> str | None:
        """Make a backup if one is due or would be complete; return what the newest one lacks."""
        while not self._core.has_leader():  # noqa: ASYNC110 - there is no event for it
            await asyncio.sleep(_LEADER_POLL_SECS)
        await in_thread(self._disk.check)  # The wait can have been long.
        await in_thread(self._store.prepare)
        # The core saves to the data folder: the size is then known before the copy, and a backup
        # disk that hangs holds up no thread of the core.
        check_room(self._scratch)
        state = self._scratch / f"{BACKUP_PREFIX}{secrets.token_hex(8)}"
        await self._core.admin_request({"artifacts": {}})  # Listing them postpones their deletion.
        try:
            await self._core.admin_request({"snapshot": {"path": str(state)}})
            return await self._save(state, time.time())
        finally:
            state.unlink(missing_ok=True)

    async def _save(self, state: Path, now: float) -> str | None:
        used = (await in_thread(partial(read_work, state)))["artifacts"]
        files: dict[str, Path | None] = dict.fromkeys(used)
        causes: dict[str, str] = {}
        for sha256 in used:
            try:
                files[sha256] = await self._fetch(sha256)
            except ArtifactError as error:
                causes[sha256] = str(error)
        lost: list[str] = []
        if self._newest is not None and not self._is_due():
            # A retry adds no second incomplete backup, which would rotate out an older state.
            lost = await in_thread(partial(self._newest.lost_artifacts, files))
        if not lost:
            self._newest = await in_thread(partial(self._store.add, state, files, now))
            self._due_at = time.monotonic() + self._every_secs
            self._lineage = await in_thread(partial(Lineage.of_backup, state))
            await in_thread(self._disk.remember)
            _log.info("saved a backup", path=str(self._newest.path))
            lost = await in_thread(partial(self._newest.lost_artifacts, files))
        if not lost:
            return None
        first, *others = lost
        cause = causes.get(first, f"{files[first]} is damaged or unreadable (remove it)")
        more = f" and {len(others)} more" if others else ""
        return f"the state was saved without an artifact of {shown(used[first][0])}{more}: {cause}"

    async def _fetch(self, sha256: str) -> Path:
        file = await self._core.admin_request({"artifact": {"sha256": sha256, "verb": "fetch"}})
        return Path(file["path"])

    async def _until_done(self, step: Callable[[], Awaitable[None]]) -> None:
        """Repeat a step until it succeeds. One failure is no alarm, as an election can cause it."""
        delays = backoff(_RETRY_FIRST_SECS, _RETRY_MAX_SECS)
        cause = await self._attempt(step)
        while cause is not None:
            await asyncio.sleep(min(next(delays), self._every_secs))
            if (cause := await self._attempt(step)) is not None:
                await self._report(cause)
        await self._report(None)

    async def _attempt(self, step: Callable[[], Awaitable[None]]) -> str | None:
        """Run a step; return the cause if it fails."""
        try:
            async with background_tasks(self._report_when_overdue()):
                await step()
        except CoreStopped:
            raise
        except OSError as error:
            return self._describe(error)
        except Exception as error:  # Even a bug must not end the backups unnoticed.
            return str(error) or repr(error)
        return None

    def _describe(self, error: OSError) -> str:
        folder = self._store.folder
        path = folder / (error.filename or "")
        path = folder if path.is_relative_to(folder) else path  # Not a temporary file in it.
        remedy = _REMEDIES.get(error.errno or 0)
        return f"{path}: {error.strerror or error}" + (f" ({remedy})" if remedy else "")

    async def _report_when_overdue(self) -> None:
        limit = min(max(self._every_secs, _OVERDUE_MIN_SECS), _OVERDUE_MAX_SECS)
        await asyncio.sleep(limit)
        await self._report(f"{self._store.folder}: not finished after {text.span(limit * 1000)}")

    async def _report(self, error: str | None) -> None:
        if error is not None and error != self._error:
            _log.error("the scheduled backup has failed", why=error)
        self._error = error
        newest_ms = int(self._newest.made_at * 1000) if self._newest else None
        await self._core.admin_request({"report_backups": {"newest_ms": newest_ms, "error": error}})
