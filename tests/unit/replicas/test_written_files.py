"""The files that a service's replica writes reach the next replica, or are set aside."""

import asyncio
import contextlib
import os
import shutil
import sqlite3
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from tests.patience import PATIENCE
from zlayer_native.errors import Refused
from zlayer_native.replicas.assigned import name_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.workdir import cache_folder, volumes_folder
from zlayer_native.replicas.written.copies import Copies

pytestmark = pytest.mark.asyncio


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def tree(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def add_row(file: Path, row: str) -> None:
    with contextlib.closing(sqlite3.connect(file)) as database, database:
        database.execute("create table if not exists rows (text)")
        database.execute("insert into rows values (?)", [row])


def add_row_and_crash(file: Path, row: str) -> None:
    """Leave a committed row only in the WAL, and the main file as it was."""
    scratch = file.with_name("scratch")
    shutil.copy(file, scratch)
    with contextlib.closing(sqlite3.connect(scratch, isolation_level=None)) as database:
        database.execute("insert into rows values (?)", [row])
        shutil.copy(f"{scratch}-wal", f"{file}-wal")
    scratch.unlink()


def rows(file: Path) -> list[str]:
    with contextlib.closing(sqlite3.connect(file)) as database:
        return [row for (row,) in database.execute("select text from rows")]


class Node:
    """A worker's folders. Each replica gets a copy of `artifact`."""

    def __init__(self, root: Path, bytes_max: int = 1 << 30) -> None:
        self.folder, self.artifact = root / "services", root / "artifact"
        self.volume = volumes_folder(self.folder) / "_web-kept.0/web-kept"
        self.cache = Cache(cache_folder(self.folder), 1 << 30)
        self.cache.make_folders()
        self.volume.mkdir(parents=True, exist_ok=True)
        write(self.artifact, {"app.py": "code"})
        self.copies = Copies(self.folder, bytes_max, lambda: None)

    @staticmethod
    def replica(
        fence: int, keep: Any = (), slot: int = 0, service: str = "web", **keys: Any
    ) -> Any:
        spec = {"user": None, **keys}
        if keep:
            spec["keep"] = {"service": "web", "volume": "web-kept", "paths": keep}
            spec["volumes"] = {"web-kept": {"shared": True}}
        return {"service": service, "slot": slot, "fence": fence, "version": 1, "spec": spec}

    async def start(self, fence: int, *arguments: Any, **keys: Any) -> Path:
        replica, copy = self.replica(fence, *arguments, **keys), self.cache.new_copy(fence)
        shutil.copytree(self.artifact, copy, symlinks=True, dirs_exist_ok=True)
        self.copies.note_assignments([replica])
        for holder in await self.copies.holders(replica, None):
            self.copies.end(holder)
        await self.copies.begin(replica, copy, None)
        return copy

    async def reported(self, *expected: tuple[int, list[str], list[str], bool]) -> list[Any]:
        """Wait for reports with these fences, names and databases, set aside or not."""
        deadline = time.monotonic() + PATIENCE
        while True:
            reports = self.copies.reports()
            found = [(r["fence"], r["names"], r["databases"], bool(r["folder"])) for r in reports]
            if found == [*expected]:
                return reports
            assert time.monotonic() < deadline, found
            await asyncio.sleep(0.02)


@pytest_asyncio.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    made = Node(tmp_path, bytes_max=1)
    await made.copies.adopt(dict)
    yield made
    made.copies.close()


async def test_written_databases_are_told_by_their_content(node: Node) -> None:
    add_row(node.artifact / "read-only.db", "shipped")
    copy = await node.start(1, disposable=["cache"])
    write(copy, {"fake.db": "x" * 512, "__pycache__/app.pyc": "x"})
    (copy / ".cache").mkdir()
    for name in ("state", "cache", ".cache/index.db"):
        add_row(copy / name, "row")
    rows(copy / "read-only.db")
    await node.reported((1, ["fake.db", "state"], ["state"], False))


@pytest.mark.parametrize("keep", [[], ["data/db"], ["data/"]])
async def test_the_next_replica_gets_a_database_with_its_wal(node: Node, keep: list[str]) -> None:
    (node.artifact / "data").mkdir()
    add_row(node.artifact / "data/db", "shipped")
    with contextlib.closing(sqlite3.connect(node.artifact / "data/db")) as database:
        database.execute("pragma journal_mode = wal")
    add_row_and_crash(await node.start(1) / "data/db", "written")
    await node.start(2, keep)
    node.copies.end(2)
    assert rows(await node.start(3, keep) / "data/db") == ["shipped", "written"]
    assert (node.volume / "data/db").exists() == bool(keep)


async def test_a_database_stays_without_expiry_and_other_files_make_room(node: Node) -> None:
    for slot, name in enumerate(["db", "old.txt", "new.txt"]):
        copy = await node.start(slot + 1, slot=slot)
        add_row(copy / name, "row") if name == "db" else write(copy, {name: "text"})
        node.copies.end(slot + 1)
        for record in [*node.copies.store.lanes[f"web.{slot}.{slot + 1}"].records.values()]:
            await node.copies.store.settled(record)
    reports = await node.reported((1, ["db"], ["db"], True), (3, ["new.txt"], [], True))
    assert [*tree(Path(reports[0]["folder"]))] == ["db"]
    await node.start(4, slot=5, disposable=["db"])
    await node.reported((3, ["new.txt"], [], True))


async def test_keeping_a_folder_brings_back_what_earlier_replicas_left(tmp_path: Path) -> None:
    node = Node(tmp_path)
    await node.copies.adopt(dict)
    for fence in (1, 2):
        write(await node.start(fence), {f"media/{fence}": "own", "media/both": str(fence)})
        node.copies.end(1)
    copy = await node.start(3, ["media/"])
    node.copies.close()
    found = {path.name: path.read_text() for path in (copy / "media").iterdir()}
    assert found == {"1": "own", "2": "own", "both": "2"}


async def test_shipped_files_follow_the_artifact_until_the_program_changes_them(node: Node) -> None:
    names = ["static/site.css", "static/edited", "static/deleted", "notes.json"]
    write(node.artifact, dict.fromkeys(names, "1"))
    copy = await node.start(1, ["static/", "notes.json"])
    write(copy, {"static/edited": "mine"})
    (copy / "static/deleted").unlink()
    write(node.artifact, dict.fromkeys([*names, "static/added"], "2"))
    copy = await node.start(2, ["static/", "notes.json"])
    found = {path.name: path.read_text() for path in (copy / "static").iterdir()}
    assert found == {"site.css": "2", "edited": "mine", "added": "2"}
    assert (copy / "notes.json").read_text() == "1"


async def test_a_file_that_has_replaced_its_link_reaches_the_volume(node: Node) -> None:
    copy = await node.start(1, ["notes.json"])
    write(copy, {"notes.json": "old", "new": "new"})
    os.utime(copy / "new", (1, 1))  # As a backup is older than what it replaces.
    (copy / "new").replace(copy / "notes.json")
    assert (await node.start(2, ["notes.json"]) / "notes.json").read_text() == "new"


async def test_an_export_never_misses_a_file_that_has_replaced_its_link(node: Node) -> None:
    copy = await node.start(1, ["notes.json"])
    write(copy, {"notes.json": "old", "new": "new"})
    await node.copies.complete_volume(node.volume)
    (copy / "new").replace(copy / "notes.json")
    with pytest.raises(Refused, match="export with --stop"):
        await node.copies.complete_volume(node.volume)
    node.copies.end(1)
    await node.copies.complete_volume(node.volume)
    assert (node.volume / "notes.json").read_text() == "new"
    await node.reported()


async def test_a_later_write_to_the_volume_wins_over_a_replaced_link(node: Node) -> None:
    copy = await node.start(1, ["notes.json"])
    write(copy, {"new": "earlier"})
    (copy / "new").replace(copy / "notes.json")
    write(node.volume, {"notes.json": "later"})
    os.utime(node.volume / "notes.json", (time.time() + 60,) * 2)
    assert (await node.start(2, ["notes.json"]) / "notes.json").read_text() == "later"


async def test_replicas_that_share_their_kept_paths_run_side_by_side(node: Node) -> None:
    add_row(await node.start(1, ["db"]) / "db", "row")
    assert await node.copies.holders(node.replica(2, ["db"]), None) == []


async def test_no_link_of_a_replica_is_followed(node: Node, tmp_path: Path) -> None:
    write(outside := tmp_path / "outside", {"secret": "secret"})
    copy = await node.start(1)
    (copy / "media").symlink_to(outside)
    write(copy, {"files/planted": "x"})
    (node.volume / "files").symlink_to(outside)
    await node.start(2, ["media/", "files/"])
    assert [*outside.iterdir(), *(node.volume / "media").iterdir()] == [outside / "secret"]
    with pytest.raises(CannotStart, match="is a link"):
        await node.start(3, ["files/inner/"])


async def test_a_copy_of_the_previous_release_is_compared_with_its_artifact(tmp_path: Path) -> None:
    node = Node(tmp_path)
    for name in ("changed.db", "unchanged.db"):
        add_row(node.artifact / name, "shipped")
    node.cache.claim(1, "tree")
    with node.cache.new_folder("tree", 0o700) as tree:
        shutil.copytree(node.artifact, tree, dirs_exist_ok=True)
        node.cache.publish("tree", tree, 1)
    copy = shutil.copytree(node.artifact, cache_folder(node.folder) / f"replicas/1.{'a' * 16}")
    add_row(copy / "changed.db", "written")
    await node.copies.adopt(lambda: {1: {"replica": name_of(node.replica(1)), "phase": "running"}})
    await node.reported((1, ["changed.db"], ["changed.db"], False))
    node.copies.close()
    node = Node(tmp_path)  # The machine has rebooted.
    await node.copies.adopt(dict)
    assert rows(await node.start(1, ["changed.db"]) / "changed.db") == ["shipped", "written"]
    node.copies.close()


async def test_a_path_that_looks_like_a_cache_can_be_kept(tmp_path: Path) -> None:
    node = Node(tmp_path)
    await node.copies.adopt(dict)
    write(await node.start(1), {".local/share/notes": "mine", "__pycache__/app.pyc": "x"})
    node.copies.end(1)
    for record in [*node.copies.store.lanes["web.0.1"].records.values()]:
        await node.copies.store.settled(record)
    write(await node.start(2, service="other"), {"log": "x"})
    await node.reported((2, ["log"], [], False))  # Expired folders are deleted before a report.
    copy = await node.start(3, [".local/"])
    node.copies.close()
    assert (copy / ".local/share/notes").read_text() == "mine"
    assert "web.0.1" not in node.copies.store.lanes


async def test_a_repeated_start_keeps_the_newest_database(node: Node) -> None:
    older, newer = await node.start(1), await node.start(2)
    add_row(older / "db", "older")
    add_row(newer / "db", "newer")
    copy = await node.start(3)
    await node.copies.begin(node.replica(3), copy, None)
    assert rows(copy / "db") == ["newer"]


async def set_aside(node: Node, fence: int) -> None:
    node.copies.end(fence)
    for lane in [*node.copies.store.lanes.values()]:
        for record in [*lane.records.values()]:
            await node.copies.store.settled(record)


async def test_links_inside_a_kept_folder_stay_links(node: Node, tmp_path: Path) -> None:
    write(tmp_path, {"secret": "secret"})
    write(node.artifact, {"media/a": "a", "media/b": "b"})
    (node.artifact / "media/shipped").symlink_to("a")
    copy = await node.start(1)
    (copy / "media/latest").symlink_to("b")
    (copy / "media/outside").symlink_to(tmp_path / "secret")
    copy = await node.start(2, ["media/"])
    assert [(copy / "media" / name).read_text() for name in ("shipped", "latest")] == ["a", "b"]
    assert (node.volume / "media/outside").readlink() == tmp_path / "secret"
    (node.artifact / "media/shipped").unlink()
    (node.artifact / "media/shipped").symlink_to("b")
    assert (await node.start(3, ["media/"]) / "media/shipped").read_text() == "b"


async def test_a_kept_file_survives_when_its_folder_is_kept(node: Node) -> None:
    copy = await node.start(1, ["data/notes"])
    write(copy, {"data/notes": "mine"})
    os.utime(copy / "data/notes", (2**32, 2**32), follow_symlinks=False)
    assert (await node.start(2, ["data/"]) / "data/notes").read_text() == "mine"


async def test_files_at_a_newly_kept_path_are_not_evicted(node: Node) -> None:
    for slot in (0, 1):
        write(await node.start(slot + 1, slot=slot), {f"media/{slot}": "upload"})
    node.copies.note_assignments([node.replica(3, ["media/"])])
    for fence in (1, 2):
        await set_aside(node, fence)
    assert tree(await node.start(3, ["media/"]) / "media") == {"0": b"upload", "1": b"upload"}


@pytest.mark.parametrize("name", ["notes.json", ".config/notes.json"])
async def test_a_file_that_has_replaced_its_link_is_not_evicted(node: Node, name: str) -> None:
    copy = await node.start(1, [name])
    write(copy, {"new": "new"})
    (copy / "new").replace(copy / name)
    await set_aside(node, 1)
    write(await node.start(2, service="other"), {"log": "x"})
    await set_aside(node, 2)
    assert (await node.start(3, [name]) / name).read_text() == "new"


@pytest.mark.parametrize(
    ("assignment", "is_inherited"),
    [({"user": "kim", "owner": "kim"}, False), (None, False), ({"user": "apps"}, True)],
)
async def test_a_colleague_gets_no_database_of_the_previous_release(
    tmp_path: Path, assignment: Any, is_inherited: bool
) -> None:
    node = Node(tmp_path)
    node.cache.claim(1, "tree")
    with node.cache.new_folder("tree", 0o700) as tree:
        shutil.copytree(node.artifact, tree, dirs_exist_ok=True)
        node.cache.publish("tree", tree, 1)
    copy = shutil.copytree(node.artifact, cache_folder(node.folder) / f"replicas/1.{'a' * 16}")
    add_row(copy / "db", "written")
    await node.copies.adopt(lambda: {1: {"replica": name_of(node.replica(1)), "phase": "running"}})
    node.copies.store.lanes["web.0.1"].records[1].ids = {"uid": os.geteuid() + 1}
    if assignment:
        node.copies.note_assignments([node.replica(1, **assignment)])
    copy = await node.start(2)
    node.copies.close()
    assert (copy / "db").exists() == is_inherited
