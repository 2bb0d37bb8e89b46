"""An open log stays in the folder that it opened, whatever happens to its path."""

import pytest

import zlayer_native as zl
from zlayer_native import blocking

MEGABYTE = b"x" * 1_000_000


def switch_link(root):
    (root / "current").unlink()
    (root / "current").symlink_to("other")
    return root / "opened", root / "other"


def swap_folders(root):
    (root / "opened").rename(root / "aside")
    (root / "other").rename(root / "opened")
    return root / "aside", root / "opened"


def files_below(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture(params=[switch_link, swap_folders])
def move(request, tmp_path):
    """Makes `current` lead to another folder. Returns where the opened and the other one are."""
    for name in ("opened", "other"):
        (tmp_path / name).mkdir(mode=0o700)
    (tmp_path / "current").symlink_to("opened")
    return lambda: request.param(tmp_path)


def test_a_raft_log_adds_and_removes_its_files_in_its_own_folder(tmp_path, move):
    with zl.RaftLog(tmp_path / "other/log") as log:
        log.append(1, b"of the other log")
    with zl.RaftLog(tmp_path / "current/log") as log:
        log.append(1, b"first")
        opened, other = move()
        untouched = files_below(other)
        for _ in range(20):
            log.append(1, MEGABYTE)
        log.purge_through(12)
    assert files_below(other) == untouched
    assert not list(opened.glob("log/0000000001-*.wal"))
    with zl.RaftLog(opened / "log") as log:
        assert (log.first_index, log.last_index) == (13, 21)


def test_a_server_keeps_its_log_and_snapshots_in_its_own_folder(tmp_path, move):
    def config(data_dir):
        return {"data_dir": data_dir, "services": {"enabled": False}}

    with blocking.Cluster.open(config(tmp_path / "other/data")):
        pass
    with blocking.Cluster.open(config(tmp_path / "current/data")) as cluster:
        opened, other = move()
        untouched = files_below(other)
        for number in range(11):
            cluster.values.put_many({f"key/{n}": bytes([number]) * 60_000 for n in range(32)})
    assert files_below(other) == untouched
    assert list(opened.glob("data/control/0000000003-*.wal"))
    assert list(opened.glob("data/control/*.snap"))
    with blocking.Cluster.open(config(opened / "data")) as cluster:
        assert cluster.values.get("key/31").value == bytes([10]) * 60_000
