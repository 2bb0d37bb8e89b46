"""A project's account reaches a path only if it could walk there from the allowed path."""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.containers.rig import MARKS, Rig
from tests.cluster.inside.caller import write_tree
from tests.cluster.projects.team import Person
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

pytestmark = MARKS

PRIVATE = "plum"
KINDS = ["plain", "sandbox", "image"]


class Lab:
    """Lee, whose project may use `home`. Kim's folder in it is closed, and so is the one above."""

    def __init__(self, rig: Rig, admin: Person) -> None:
        self.rig, self.home = rig, rig.cluster.root / "closed/home"
        files = {"kim/work/notes": PRIVATE, "kim/shared/notes": "shared", "lee/work/notes": "own"}
        write_tree(self.home, files | {"lee/link": "-> ../kim/work"})
        for path in (self.home, *self.home.rglob("*")):
            path.chmod(0o755)
        for name, account in (("kim", "daemon"), ("lee", "bin"), ("..", "root")):
            shutil.chown(self.home / name, account)
            (self.home / name).chmod(0o700)
        for name, paths in (("lab", ["", "kim/shared"]), ("other", ["kim/work"])):
            allowed = [str(self.home / path) for path in paths]
            admin.ask("POST", "projects", {"name": name, "user": "nobody", "allow_paths": allowed})
        self.lee = admin.invite("lee", "lab", user="bin")

    def keys(self, kind: str) -> dict[str, Any]:
        image = {"image": self.rig.pinned(self.rig.image)}
        return self.rig.on("root") | {"sandbox": {"sandbox": True}, "image": image}.get(kind, {})

    def start_in(self, kind: str, folder: str | Path) -> dict[str, Any]:
        path = str(self.home / folder)
        volumes = {"volumes": {"data": {"host": path}}} if kind == "image" else {}
        return self.keys(kind) | volumes | {"workdir": path}

    def within_home(self, folder: str) -> dict[str, Any]:
        volumes = {"home": {"host": str(self.home), "at": "/homes"}}
        return self.keys("image") | {"volumes": volumes, "workdir": f"/homes/{folder}"}

    def submit(self, name: str, script: str = "cat notes", **keys: Any) -> None:
        self.lee.api.jobs.apply({"name": name, "exec": ["sh", "-c", script], **keys})

    def wait_for(self, name: str, text: str) -> None:
        def described() -> str:
            return str(self.lee.ask("GET", f"jobs/{name}"))

        eventually(lambda: text in described(), within=LONG_PATIENCE, what=described)


@pytest.fixture(scope="module")
def lab(rig: Rig) -> Iterator[Lab]:
    with contextlib.ExitStack() as stack:
        yield Lab(rig, Person(stack, rig.server.url, rig.server.admin_token.read_text().strip()))


@pytest.mark.parametrize("kind", KINDS)
def test_a_task_can_use_its_own_home_and_an_allowed_path_inside_a_closed_home(
    lab: Lab, kind: str
) -> None:
    for folder, text in (("lee/work", "own"), ("kim/shared", "shared")):
        keys = lab.start_in(kind, folder)
        assert lab.lee.run(f"{text}-{kind}", "cat notes", outputs=["notes"], **keys) == [text]


def test_a_path_in_a_closed_home_is_refused_whether_it_exists_or_not(lab: Lab) -> None:
    jobs = {kind: lab.start_in(kind, "kim/work") for kind in KINDS}
    jobs |= {"missing": lab.start_in("image", "kim/none"), "inner": lab.within_home("kim/new")}
    jobs["point"] = lab.within_home("lee")
    jobs["point"]["volumes"]["own"] = {"host": f"{lab.home}/lee", "at": "/homes/kim/new"}
    for name, keys in jobs.items():
        lab.submit(name, **keys)
    for name in jobs:
        lab.wait_for(name, f"its account may not enter {lab.home}/kim:")
    assert not (lab.home / "kim/new").exists()


@pytest.mark.parametrize("kind", KINDS)
def test_closing_a_home_later_fails_the_outputs_and_the_next_task(lab: Lab, kind: str) -> None:
    home = write_tree(lab.home / f"later-{kind}", {"work/notes": ""})
    home.chmod(0o755)
    (work := home / "work").chmod(0o777)
    script = "touch began$TASK_INDEX; until [ -e go ]; do sleep 0.05; done"
    lab.submit(
        home.name, script, count=2, parallel=1, outputs=["notes"], **lab.start_in(kind, work)
    )
    eventually((work / "began0").exists, within=LONG_PATIENCE, what="the first task")
    home.chmod(0o700)
    (work / "go").touch()
    lab.wait_for(home.name, "they can't be read")
    lab.wait_for(home.name, "Permission denied (os error 13)")
    assert not (work / "began1").exists()


def test_a_symlink_in_a_container_gives_no_access_to_a_closed_home(lab: Lab) -> None:
    lab.submit("linked", **lab.within_home("lee/link"))
    lab.wait_for("linked", "working directory /homes/lee/link: Permission denied")

    (current := lab.home / "lee/current").symlink_to("work")
    lab.lee.serve("web", **lab.within_home("lee/current"))
    assert lab.lee.cli("exec", "web", "--", "cat", "notes") == (0, "own")
    current.unlink()
    current.symlink_to("link")
    code, said = lab.lee.cli("exec", "web", "--", "cat", "notes")
    assert (code, "Permission denied" in said, PRIVATE in said) == (127, True, False)


def test_missing_mount_points_and_workdirs_are_made_with_the_accounts_rights(lab: Lab) -> None:
    def mounted_in(folder: str) -> dict[str, Any]:
        keys = lab.within_home("lee")
        keys["volumes"]["own"] = {"host": f"{lab.home}/lee/work", "at": f"/homes/{folder}/point"}
        return keys

    (lab.home / "lee/absolute").symlink_to("/homes/kim")
    for name, folder in (("relative", "lee/link"), ("absolute", "lee/absolute"), ("top", "new")):
        lab.submit(f"{name}-workdir", **lab.within_home(f"{folder}/start"))
        lab.submit(f"{name}-point", **mounted_in(folder))
        lab.wait_for(f"{name}-workdir", f"directory /homes/{folder}/start: Permission denied")
        lab.wait_for(f"{name}-point", f"mount point /homes/{folder}/point: Permission denied")
    keys = mounted_in("lee") | {"workdir": "/homes/lee/start"}
    assert lab.lee.run("made", "cat ../point/notes", **keys) == ["own"]
    made = {path: path.owner() for name in ("start", "point") for path in lab.home.rglob(name)}
    assert made == {lab.home / "lee/start": "bin", lab.home / "lee/point": "bin"}
