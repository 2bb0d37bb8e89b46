"""Cleanup order on a nearly full disk: caches, older kept files, then files of failed tasks."""

import asyncio
import json
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from zlayer_native.replicas.kept.lanes import KeptFiles
from zlayer_native.replicas.kept.record import Record
from zlayer_native.replicas.kept.store import FOLDER_BYTES_MIN

#: A hundredth of the disk.
PART = 1 << 16
FAILED = {"exit": 1}


def on_disk(root: Path) -> dict[str, int]:
    return {path.stem: path.stat().st_size // PART for path in root.rglob("*.data")}


async def leave(kept: KeptFiles, folder: Path, fence: int, parts: int, ends: list[Any]) -> None:
    """Run a lane whose tasks write to one folder, and wait for all that follows from its end."""
    await asyncio.to_thread(folder.mkdir, parents=True)
    await kept.begin_task(f"{folder.name}.0.{fence}", path=str(folder), ids=None, version=1)
    (folder / f"{folder.name}.data").write_bytes(os.urandom(parts * PART))
    for seq, end in enumerate(ends):
        outcome: Any = {"fence": fence, "seq": seq, "first": seq, "count": 1, "end": end}
        kept.released([outcome], {})
    kept.keep_only(set())
    while kept.store._tasks:
        await asyncio.wait(kept.store._tasks)


@pytest.mark.parametrize(
    ("cache", "old", "new", "foreign", "ends", "left"),
    [
        (10, 10, 70, 0, [FAILED], {"cache", "old", "new"}),
        (10, 10, 80, 0, [FAILED], {"old", "new"}),
        (1, 10, 89, 0, [FAILED], {"new"}),
        (1, 1, 98, 0, [FAILED], {"old"}),
        (1, 1, 98, 0, ["timed_out"], {"old"}),
        (1, 1, 40, 58, [FAILED], {"old", "new"}),
        (1, 1, 98, 0, ["succeeded"], {"old", "new"}),
        (1, 1, 98, 0, ["succeeded", FAILED], {"old", "new"}),
        (1, 1, 98, 0, ["interrupted"], {"old", "new"}),
        (1, 1, 98, 0, [{"no_output": "the servers have no room"}], {"old", "new"}),
    ],
)
async def test_a_full_disk_deletes_files_in_order_of_priority(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    cache: int,
    old: int,
    new: int,
    foreign: int,
    ends: list[Any],
    left: set[str],
) -> None:
    def statvfs(_: Path) -> SimpleNamespace:
        free = 100 - foreign - sum(on_disk(tmp_path).values())
        return SimpleNamespace(f_frsize=PART, f_blocks=100, f_bfree=free, f_bavail=free)

    async def empty_caches() -> None:
        (tmp_path / "cache.data").unlink()

    monkeypatch.setattr(os, "statvfs", statvfs)
    (tmp_path / "cache.data").write_bytes(bytes(cache * PART))
    kept = KeptFiles(tmp_path, 1 << 30, lambda _: True, lambda: None)
    kept.store.empty_caches = empty_caches
    await leave(kept, tmp_path / "work/old", 1, old, ["succeeded"])
    await leave(kept, tmp_path / "work/new", 2, new, ends)
    assert on_disk(tmp_path).keys() == left
    reported = {report["job"] for report in kept.reports() if report["deleted"]}
    assert reported == {"old", "new"} - left


async def test_the_files_of_one_project_do_not_displace_the_few_of_another(tmp_path: Path) -> None:
    kept = KeptFiles(tmp_path, 8 * FOLDER_BYTES_MIN, lambda _: True, lambda: None)
    names = ["lab..quiet", *(f"loud{number}" for number in range(10))]
    for fence, name in enumerate(names, 1):
        await leave(kept, tmp_path / "work" / name, fence, 1, ["succeeded"])
    assert on_disk(tmp_path).keys() == {"lab..quiet", *names[-7:]}
    await leave(kept, tmp_path / "work/huge", 20, 9 * FOLDER_BYTES_MIN // PART, ["succeeded"])
    assert on_disk(tmp_path).keys() == {"lab..quiet", "huge"}


def test_a_record_of_an_earlier_release_is_read_and_counts_as_no_failure(tmp_path: Path) -> None:
    Record("a.0.1", 1, "slot", "/a", "/a", None, 1).save(tmp_path)
    fields = json.loads((file := tmp_path / "a.0.1@1.json").read_text())
    del fields["outcome"]
    file.write_text(json.dumps(fields))
    assert (record := Record.read(file))
    assert record.outcome == "unknown"
