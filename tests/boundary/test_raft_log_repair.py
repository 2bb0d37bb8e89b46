"""Detecting damage to a closed `RaftLog`, and repairing it."""

import os
import random
import shutil
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.boundary.raft_log_files import contents

ENTRIES = [(1, b"<%d>" % index + b"x" * 200) for index in range(1, 21)]
VOTE = (5, 2)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with zl.RaftLog(tmp_path / "log") as log:
        for term, data in ENTRIES:
            log.append(term, data)
        log.save_vote(*VOTE)
    return tmp_path / "log"


def damage(folder: Path, text: bytes) -> None:
    (segment,) = folder.glob("*.wal")
    segment.write_bytes(segment.read_bytes().replace(text, b"!" * len(text)))


def repair(folder: Path) -> zl.RaftLogRepair:
    """Repair a log that does not open, and check that every original file is kept."""
    with pytest.raises(zl.RaftLogDamaged, match=r"RaftLog\.repair"):
        zl.RaftLog(folder)
    with pytest.raises(zl.RaftLogDamaged):
        zl.RaftLog(folder, read_only=True)
    original = {path.name: data for path, data in contents(folder).items() if path.name != "LOCK"}
    report = zl.RaftLog.repair(folder)
    assert report.moved_to is not None
    assert {path.name: data for path, data in contents(report.moved_to).items()} == original
    return report


@pytest.mark.parametrize("length", [0, 100, 4096, 4200, *random.Random(0).sample(range(9000), 6)])
def test_a_cut_log_keeps_its_first_entries_and_its_vote(folder: Path, length: int) -> None:
    os.truncate(max(folder.glob("*.wal")), length)
    report = repair(folder)
    with zl.RaftLog(folder) as log:
        assert (log.read(), log.vote) == (ENTRIES[: len(log)], VOTE)
        assert len(log) >= (length - 4096) // 300
        assert report.lost == [range(len(log) + 1, 21)]
        assert (report.may_have_lost_more, report.may_have_lost_vote) == (False, False)
        assert log.append(1, b"next") == len(log)


def test_a_deleted_segment_is_damage_and_no_new_log(folder: Path) -> None:
    max(folder.glob("*.wal")).unlink()
    report = repair(folder)
    assert report.lost == [range(1, 21)]
    assert "lost entries 1 to 20;" in repr(report)


@pytest.mark.parametrize("index", [1, 8, 20])
def test_a_damaged_entry_ends_the_log(folder: Path, index: int) -> None:
    damage(folder, b"<%d>" % index)
    report = repair(folder)
    assert report.lost == [range(index, 21)]
    assert "is damaged at offset" in str(report.damage)
    with zl.RaftLog(folder) as log:
        assert (log.read(), log.vote) == (ENTRIES[: index - 1], VOTE)


def test_damage_to_purged_or_truncated_entries_or_to_the_head_loses_nothing(folder: Path) -> None:
    with zl.RaftLog(folder) as log:
        log.purge_through(5)
        log.truncate_after(15)
        log.append(2, b"new")
    for text in (b"<3>", b"<4>", b"<18>", b"ZLWAL"):
        damage(folder, text)
    assert repair(folder).lost == []
    with zl.RaftLog(folder) as log:
        assert (log.first_index, log.read()) == (6, [*ENTRIES[5:15], (2, b"new")])


def test_without_its_oldest_segment_the_log_starts_later(tmp_path: Path) -> None:
    with zl.RaftLog(tmp_path) as log:
        log.append_many([(1, b"x" * (1 << 20))] * 8)
        log.append(2, b"kept")
    for segment in sorted(tmp_path.glob("*.wal"))[:-1]:
        segment.unlink()
    assert repair(tmp_path).lost == [range(1, 9)]
    with zl.RaftLog(tmp_path) as log:
        assert (log.first_index, log.read()) == (9, [(2, b"kept")])


def test_after_a_crash_the_report_says_what_is_unknown(folder: Path, tmp_path: Path) -> None:
    with zl.RaftLog(folder) as log:
        log.append(1, b"last")
        crashed = shutil.copytree(folder, tmp_path / "crashed")
    damage(crashed, b"last")
    report = repair(crashed)
    assert (report.lost, report.may_have_lost_more, report.may_have_lost_vote) == ([], True, True)


def test_an_interrupted_repair_is_completed_by_the_next(folder: Path) -> None:
    damage(folder, b"<8>")
    moved_to = zl.RaftLog.repair(folder).moved_to
    assert moved_to is not None
    for path in moved_to.iterdir():
        path.replace(folder / path.name)
    repair(folder)
    with zl.RaftLog(folder) as log:
        assert (log.read(), log.vote) == (ENTRIES[:7], VOTE)


def test_repair_leaves_an_intact_log_a_log_in_use_and_other_folders_alone(folder: Path) -> None:
    before = contents(folder.parent)
    report = zl.RaftLog.repair(folder)
    assert (report.damage, report.moved_to, report.lost) == (None, None, [])
    with zl.RaftLog(folder), pytest.raises(zl.RaftLogInUse):
        zl.RaftLog.repair(folder)
    for other in (folder.parent, folder / "missing"):
        with pytest.raises(zl.NotARaftLog):
            zl.RaftLog.repair(other)
    assert contents(folder.parent) == before
