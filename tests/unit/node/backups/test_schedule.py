"""What the schedule reports after a restart, and when its folder is missing or hangs."""

import asyncio
import threading
import time
from pathlib import Path
from typing import Any, cast

import pytest

from tests.patience import PATIENCE
from zlayer_native.node.backups import schedule
from zlayer_native.node.backups.store import BackupStore
from zlayer_native.node.config import Config
from zlayer_native.node.config.backups import BackupsConfig
from zlayer_native.system.machine import fstab
from zlayer_native.system.supervision import background_tasks


class Core:
    def __init__(self) -> None:
        self.reports = asyncio.Queue[Any]()

    async def admin_request(self, request: Any) -> None:
        self.reports.put_nowait(request["report_backups"])


async def first_report(folder: Path) -> Any:
    """Runs a schedule until it has looked at its folder."""
    core = Core()
    config = Config(backups=BackupsConfig(dir=folder))
    async with background_tasks(
        schedule.BackupSchedule(cast("Any", core), config, "shop", 1).run()
    ):
        assert await core.reports.get() == {"newest_ms": None, "error": None}
        return await asyncio.wait_for(core.reports.get(), PATIENCE)


async def test_a_restart_finds_the_newest_backup(tmp_path: Path):
    made_at = int(time.time()) - 60
    backup = tmp_path / time.strftime("%Y%m%dT%H%M%SZ-shop-server-1", time.gmtime(made_at))
    backup.mkdir()
    (backup / "cluster.zlb").touch()
    assert await first_report(tmp_path) == {"newest_ms": made_at * 1000, "error": None}


async def test_a_missing_parent_is_reported_and_not_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(schedule, "_RETRY_FIRST_SECS", 0.01)
    folder = tmp_path / "disk/backups"
    error = (await first_report(folder))["error"]
    assert error == f"{folder}: No such file or directory (create or mount it)"
    assert not folder.parent.exists()


async def test_nothing_is_written_below_an_empty_mount_point(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(schedule, "_RETRY_FIRST_SECS", 0.01)
    monkeypatch.setattr(fstab, "FSTAB", tmp_path / "fstab")
    (point := tmp_path / "disk").mkdir()
    fstab.FSTAB.write_text(f"LABEL=backup {point} ext4 nofail 0 2\n")
    assert (
        f"which is not mounted (run `mount {point}`)" in (await first_report(point / "z"))["error"]
    )
    assert [*point.iterdir()] == []


async def test_a_disk_that_hangs_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    released = threading.Event()
    monkeypatch.setattr(schedule, "_OVERDUE_MAX_SECS", 0.01)
    monkeypatch.setattr(BackupStore, "prepare", lambda _: released.wait(PATIENCE))
    try:
        assert "not finished after" in (await first_report(tmp_path))["error"]
    finally:
        released.set()
