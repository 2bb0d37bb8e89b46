"""`cp` to and from a replica."""

import asyncio
import contextlib
import os
import pwd
import random
import shutil
import signal
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.cluster.inside.caller import AS_ROOT, Caller, open_folder, tree, write_tree
from tests.folders import matching, names_in
from tests.harness import ZLAYERD, cluster, eventually
from tests.patience import PATIENCE
from zlayer_native import connect
from zlayer_native.client.inside import copying
from zlayer_native.errors import InvalidRequest, Refused

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

BYTES = random.Random(1).randbytes(2_050_000)
ODD_NAMES = ["-rf", "a b", "a:b", "*", "$(x)'\"", "é€", "a\\tb", "line\n", "n" * 255]
#: A `tar` that stalls shortly before the end of `BYTES`.
STALLING_TAR = """#!/bin/sh
stall() {{ head -c 2000000; sleep 600; }}
case "$*" in *-cf*) {tar} "$@" | stall;; *) stall | {tar} "$@";; esac
"""


def with_small_disk(folder: Path, then: str = 'exec "$@"') -> Sequence[str]:
    """`zlayerd` with a file system of 1 MiB at this folder."""
    mount = f'mkdir -p "$0" && mount -t tmpfs -o size=1m none "$0" && {then}'
    unshare = ["unshare", "--mount", *["--map-root-user"] * (os.geteuid() != 0)]
    return [*unshare, "sh", "-c", mount, str(folder), *ZLAYERD]


@pytest.fixture(scope="module")
def root() -> Iterator[Path]:
    with open_folder() as made:
        yield made


@pytest.fixture(scope="module")
def caller(root: Path) -> Iterator[Caller]:
    with cluster(root) as running, Caller(running) as found:
        running.start_worker("a", running.token(), program=with_small_disk(root / "small"))
        running.wait_placeable("a", within=PATIENCE)
        found.service("web")
        yield found


@pytest.fixture
def far(tmp_path: Path) -> Path:
    """A folder that is named only as one of the replica."""
    (tmp_path / "far").mkdir()
    return tmp_path / "far"


@pytest.fixture
def near(tmp_path: Path) -> Path:
    (tmp_path / "near").mkdir()
    return tmp_path / "near"


@pytest.fixture(params=["to", "from"])
def copy(request: pytest.FixtureRequest, caller: Caller):
    """Copies between two paths, of which the second or the first is the replica's."""

    def run(source: Path | str, destination: Path | str) -> None:
        if request.param == "to":
            caller.api.cp(str(source), f"web:{destination}")
        else:
            caller.api.cp(f"web:{source}", str(destination))

    return run


def test_a_file_is_copied_to_a_replica_and_back_by_relative_paths(
    caller: Caller, near: Path
) -> None:
    (near / "tool").write_bytes(BYTES)
    (near / "tool").chmod(0o750)
    caller.shown("cp", "tool", "web:", cwd=near)
    assert caller.sh("web", "stat -c '%s %a' tool") == f"{len(BYTES)} 750\n"
    caller.shown("cp", "web.0:tool", "back", cwd=near)
    assert (near / "back").read_bytes() == BYTES
    assert stat.S_IMODE((near / "back").stat().st_mode) == 0o750
    assert names_in(near) == ["back", "tool"]


def test_a_folder_is_copied_and_merged_as_cp_does(copy, near: Path, far: Path) -> None:
    files = {"a": "new", "deep/b": "b", "link": "-> deep/b"}
    source = write_tree(near / "data", files)
    (source / "private").mkdir(0o700)
    copy(source, f"{far}/renamed/")
    assert tree(far / "renamed") == files
    assert stat.S_IMODE((far / "renamed/private").stat().st_mode) == 0o700

    old = {"a": "old", "deep/kept": "kept", "link": "-> a"}
    write_tree(far / "data", old)
    copy(source, far)
    assert tree(far / "data") == old | files

    write_tree(far / "contents", old)
    copy(f"{source}/.", far / "contents")
    assert tree(far / "contents") == old | files
    assert not matching(far, "**/.zlayer-*")


def test_odd_names_are_kept(copy, near: Path, far: Path) -> None:
    files = {name: name for name in ODD_NAMES}
    write_tree(near, files)
    (folder := far / "each\\t").mkdir()
    for name in ODD_NAMES:
        copy(near / name, folder)
    assert tree(folder) == files
    files |= tree(write_tree(near, {os.fsdecode(b"\xff"): "not UTF-8"}))
    copy(near, far / "all")
    assert tree(far / "all") == files


def test_a_name_that_is_not_utf_8_is_refused_with_advice(caller: Caller, near: Path) -> None:
    with pytest.raises(InvalidRequest, match="is not UTF-8: copy the folder"):
        caller.api.cp(os.fsdecode(b"web:\xff"), near)


def test_missing_and_conflicting_paths_are_named_in_the_error(copy, near: Path, far: Path) -> None:
    write_tree(near, {"file": "new", "folder/file": "new"})
    write_tree(far, before := {"file/kept": "old", "folder": "old"})
    for source, destination, why in [
        ("absent", far, "(?i)absent: no such file"),
        ("file", far / "absent/file", "there is no folder .*absent"),
        ("file", f"{far}/absent/", "there is no folder .*absent"),
        ("file", far, "far/+file"),
        ("folder", far, "far/+folder"),
    ]:
        with pytest.raises(Refused, match=why):
            copy(near / source, destination)
        assert tree(far) == before


def test_exactly_one_end_is_a_replica(caller: Caller) -> None:
    for ends in (("a", "b"), ("web:a", "web:b")):
        with pytest.raises(InvalidRequest, match="one local path and one TARGET:PATH"):
            caller.api.cp(*ends)


@pytest.mark.parametrize("target", ["../other", "{near}/other", "up/../other"])
def test_a_link_that_leads_outside_is_left_out(copy, near: Path, far: Path, target: str) -> None:
    links = {"data/up": "-> .", "data/link": f"-> {target.format(near=near)}"}
    write_tree(near, {"other": "other", "data/file": "file"} | links)
    with pytest.raises(Refused, match=r"data/link: it is a link to .* outside") as refused:
        copy(near / "data", far)
    assert (refused.value.code, tree(far)) == (
        "incomplete",
        {"data/up": "-> .", "data/file": "file"},
    )


@pytest.mark.parametrize("way", ["to", "from"])
def test_excluded_and_special_files_are_skipped_without_an_error(
    caller: Caller, near: Path, far: Path, way: str
) -> None:
    wanted = {"model": "m", "logs/keep": "k", "b/c": "c", "a\\b": "b"}
    skipped = {
        ".venv/bin/python": "-> /usr/bin/python3",
        "logs/x.tmp": "",
        "d/a/b/c": "",
        "n\\t": "",
    }
    source = write_tree(near / ".venv", wanted | skipped)
    os.mkfifo(source / "pipe")
    os.mknod(source / "socket", stat.S_IFSOCK)
    ends = (source, f"web:{far}/copy") if way == "to" else (f"web:{source}", far / "copy")
    words = [word for one in (".*", "*.tmp", "a/b/", "n\\t") for word in ("--exclude", one)]
    assert caller.cli("cp", *ends, *words) == (0, b"", "")
    assert tree(far / "copy") == wanted
    shutil.rmtree(far / "copy")
    code, _, err = caller.cli("cp", *ends)
    assert (code, ".venv/bin/python: it is a link to /usr/bin/python3" in err) == (3, True)
    assert tree(far / "copy").keys() == (wanted | skipped).keys() - {".venv/bin/python"}


@pytest.mark.parametrize("way", ["to", "from"])
def test_a_file_that_grows_is_copied_and_one_that_shrinks_replaces_nothing(
    caller: Caller, near: Path, far: Path, way: str
) -> None:
    size = 64 << 20  # More than all buffers on the way.
    for name, new_size in (("grows", 2 * size), ("shrinks", 0)):
        source = write_tree(near / name, {name: "", "z": "z"})
        os.truncate(source / name, size)
        write_tree(far / name, {name: "old"})
        ends = (str(source), f"web:{far}") if way == "to" else (f"web:{source}", str(far))

        def change(done: int, _: object, file: Path = source / name, to: int = new_size) -> None:
            if done > 1 << 16 and file.stat().st_size == size:
                os.truncate(file, to)

        with pytest.raises(Refused, match="shorter") if not new_size else contextlib.nullcontext():
            asyncio.run(copied(caller, ends, change))
        assert ((far / name / name).stat().st_size, (far / name / "z").exists()) == (
            size if new_size else len("old"),
            True,
        )


async def copied(caller: Caller, ends: tuple[str, str], on_progress: copying.OnProgress) -> None:
    async with connect(caller.server.url, token_file=caller.server.admin_token) as cluster:
        await copying.copy(cluster._backend, *ends, on_progress)


def test_a_link_or_dots_in_the_source_do_not_move_the_destination(
    copy, near: Path, far: Path
) -> None:
    write_tree(near, {"data/deep/file": "file", "latest": "-> data/deep/file"})
    copy(near / "latest", far)
    copy(f"{near}/data/deep/..", far)
    assert tree(far) == {"latest": "file", "deep/file": "file"}
    assert names_in(far.parent) == ["far", "near"]


def test_nothing_is_written_through_a_link_in_the_callers_folder(
    caller: Caller, near: Path, far: Path
) -> None:
    write_tree(far, {"data/deep/file": "new"})
    write_tree(near, before := {"data/deep": "-> ../other", "other/file": "old"})
    with pytest.raises(Refused, match="deep is a file or a link, and is in the way"):
        caller.api.cp(f"web:{far}/data", near)
    assert tree(near) == before


@AS_ROOT
def test_a_copy_has_the_rights_of_the_replicas_account(
    caller: Caller, root: Path, near: Path
) -> None:
    caller.service("modest", user="nobody")
    folder = write_tree(root / "of-root", files := {"open": "open", "private": "private"})
    (folder / "private").chmod(0o600)
    for ends in ((f"modest:{folder}", near), (folder / "private", f"modest:{folder}/open")):
        with pytest.raises(Refused, match="Permission denied") as refused:
            caller.api.cp(*ends)
        assert ".zlayer-" not in str(refused.value)
    assert str(refused.value) == f"modest.0: cannot write in {folder}: Permission denied"
    assert (tree(folder), tree(near)) == (files, {"of-root/open": "open"})
    caller.api.cp(folder, "modest:")
    owners = caller.sh("modest", "stat -c %u of-root of-root/private")
    assert owners == f"{pwd.getpwnam('nobody').pw_uid}\n" * 2


def test_a_full_disk_of_the_replica_keeps_the_old_file(
    caller: Caller, root: Path, near: Path
) -> None:
    (near / "file").write_bytes(BYTES)
    caller.sh("web", f"echo old >{root}/small/file")
    with pytest.raises(Refused, match=r"web\.0: .*(No space left|the disk is full)") as refused:
        caller.api.cp(near / "file", f"web:{root}/small")
    assert f"{near}/file" in str(refused.value)
    assert caller.sh("web", f"cd {root}/small; ls -A; cat file") == "file\nold\n"


@AS_ROOT
def test_outputs_wait_for_room_on_a_full_disk_until_their_run_is_cancelled(
    caller: Caller, near: Path, far: Path
) -> None:
    packed_in = "../../tasks"
    caller.sh("web", f"mkdir -p {packed_in}; mount -t tmpfs -o size=1m none {packed_in}")
    # They wait for each other: no task can start while the other's archive fills the disk.
    meet = f"mktemp -p {far} >/dev/null; until [ $(ls {far} | wc -l) -ge 2 ]; do sleep 0.05; done"
    words = ("--fetch", "model", "--", "sh", "-c", f"{meet}; head -c 1500000 /dev/zero >model")
    with (
        caller.started("run", "--name", "given-up", *words, cwd=near) as given_up,
        caller.started("run", *words, cwd=near) as patient,
    ):
        for run in (given_up, patient):
            assert run.stderr is not None
            assert any(b"No space left on device" in line for line in run.stderr)
        code, out, _ = caller.cli("status", "--check")
        assert (code, b"can't store its outputs" in out) == (3, True)
        caller.shown("job", "cancel", "given-up")
        assert caller.ended("given-up")["run"]["state"] == "cancelled"
        caller.api.cp("given-up.0:model", far / "model")
        caller.sh("web", f"mount -o remount,size=8m {packed_in}")
        assert patient.wait(PATIENCE) == 0
    assert (near / "model").stat().st_size == 1_500_000


def test_a_full_disk_of_the_caller_keeps_the_old_file(
    caller: Caller, near: Path, far: Path
) -> None:
    (far / "file").write_bytes(BYTES)
    then = 'cd "$0" && echo old >file && { "$@"; echo $?; ls -A; cat file; }'
    _, out, err = caller.cli("cp", f"web:{far}/file", ".", program=with_small_disk(near, then))
    assert out == b"1\nfile\nold\n"
    assert "No space left on device" in err


@pytest.fixture(scope="module")
def stalling(caller: Caller, root: Path) -> str:
    folder = write_tree(root / "bin", {"tar": STALLING_TAR.format(tar=shutil.which("tar"))})
    (folder / "tar").chmod(0o755)
    caller.service("stalling", env={"PATH": f"{folder}:/usr/bin:/bin"})
    return "stalling"


@pytest.mark.parametrize(("way", "number"), [("to", signal.SIGKILL), ("from", signal.SIGTERM)])
def test_an_interrupted_copy_leaves_no_partial_file(
    caller: Caller, stalling: str, near: Path, far: Path, way: str, number: int
) -> None:
    (near / "file").write_bytes(BYTES)
    (far / "file").write_text("old")
    ends = [near / "file", f"{stalling}:{far}"] if way == "to" else [f"{stalling}:{near}/file", far]
    with caller.started("cp", *ends) as verb:
        eventually(lambda: matching(far, ".zlayer-*/*"), within=PATIENCE, what="it is under way")
        verb.send_signal(number)
        assert verb.wait(PATIENCE) == (-number if number == signal.SIGKILL else 128 + number)
    eventually(lambda: names_in(far) == ["file"], within=PATIENCE, what="nothing is left")
    assert tree(far) == {"file": "old"}
