"""Replicas replace their folders by links, and the worker follows none of them.

`LINKS_SEED` chooses other moves.
"""

import contextlib
import ctypes
import os
import random
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.containers.rig import MARKS, Rig
from tests.cluster.inside.caller import tree, write_tree
from tests.cluster.projects.team import Person
from tests.folders import files_below
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE

pytestmark = MARKS

SEED = int(os.environ.get("LINKS_SEED", "31"))
MARK = "plum"
#: What every task and every start of a service does first: it uses the folders that it was given.
USE = "for at in . $VOLUME_CUR $REPLICA_ARTIFACT; do cat $at/secret; touch $at/written; done;"
_ALL_EVENTS = 0xFFF


@pytest.fixture
def admin(rig: Rig) -> Iterator[Person]:
    with contextlib.ExitStack() as stack:
        yield Person(stack, rig.server.url, rig.server.admin_token.read_text().strip())


def member(admin: Person, project: str, **settings: Any) -> Person:
    admin.ask("POST", "projects", {"name": project, **settings})
    return admin.invite(project, project)


@contextlib.contextmanager
def watched(closed: Path) -> Iterator[tuple[Path, Callable[[], None]]]:
    """A folder that only its closed parent protects. With it comes a check that nothing used it."""
    files = {"secret": MARK, "cur/secret": MARK, "run/secret": MARK, "site-packages/a.pth": MARK}
    outside = write_tree(closed / "outside", files)
    closed.chmod(0o700)
    paths, libc = [outside, *outside.rglob("*")], ctypes.CDLL(None)
    for path in paths:
        path.chmod(0o777)
    with os.fdopen(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "rb", buffering=0) as events:
        for path in paths:
            assert libc.inotify_add_watch(events.fileno(), bytes(path), _ALL_EVENTS) > 0

        def check() -> None:
            assert not events.read(4096), f"seed {SEED}: something outside was opened or changed"

        yield outside, check
        check()
    assert tree(outside) == files


class Team:
    """A project's member, whose replicas are of one kind and put links to `outside` everywhere."""

    def __init__(
        self, rig: Rig, admin: Person, kind: str, outside: Path, check: Callable[[], None]
    ) -> None:
        self.check = check
        self.folder, self.outside, self.kind = rig.cluster.root / f"team-{kind}", outside, kind
        settings = {"user": "nobody"} if kind == "plain" else {"sandbox": True}
        self.person = member(admin, kind, allow_paths=[str(self.folder)], **settings)
        of_kind = {"sandbox": {"sandbox": True}, "image": {"image": rig.pinned(rig.image)}}
        self.keys = rig.on("root") | of_kind.get(kind, {})
        self.random = random.Random(f"{SEED} {kind}")
        self.jobs: list[str] = []

    def given(self, name: str) -> dict[str, Any]:
        """The keys of a replica with folders of its own in the project's path."""
        top = self.folder / name
        for path in (self.folder, top, top / "in", top / "in/cur", top / "in/run"):
            path.mkdir(exist_ok=True)
            shutil.chown(path, {"plain": "nobody", "sandbox": 0, "image": 1234}[self.kind])
        cur = {"host": f"{top}/in/cur"} | ({} if self.kind == "plain" else {"at": "/cur"})
        volumes = {"all": {"host": str(top)}, "cur": cur}
        workdir = "/cur" if self.kind == "image" else f"{top}/in/run"
        return self.keys | {"volumes": volumes, "workdir": workdir}

    def swap(self, name: str, part: str) -> str:
        """A script that puts a link in place of one of those folders."""
        path = self.folder / name / part
        target = self.random.choice([self.outside, os.path.relpath(self.outside, path.parent)])
        return f"[ -L {path} ] || {{ mv {path} {path}.old; ln -s {target} {path}; }};"

    def litter(self) -> str:
        """A script that puts links into the folders that the worker makes, and in their place."""
        places = ["out", "${TMPDIR:-tmp}", "${REPLICA_ARTIFACT:-.}/packages"]
        places += [f"${{{name}:-.}}/in" for name in ("REPLICA_DIR", "VOLUME_NAMED")]
        self.random.shuffle(places)
        moves = (f'rm -rf "{one}"; ln -sn {self.outside} "{one}";' for one in places)
        return f"{' '.join(moves)} ln -s {self.outside}/secret secret; touch done;"

    def job(self, name: str, script: str, **keys: Any) -> None:
        keys = {"count": 3, "parallel": 1, "outputs": ["secre*", "ou*/*", "done*"]} | keys
        command = ["sh", "-c", f"{USE} {script} true"]
        self.person.api.jobs.apply({"name": name, "exec": command, **keys})
        self.jobs.append(name)

    def wait(self, path: str, *texts: str) -> None:
        """Waits until a run has ended, or a description has one of these texts."""

        def is_over() -> bool:
            self.check()
            found = self.person.ask("GET", path)
            return (found.get("run") or {}).get("ended_ms") or any(map(str(found).count, texts))

        eventually(is_over, within=LONG_PATIENCE, what=lambda: str(self.person.ask("GET", path)))


@pytest.mark.parametrize("kind", ["plain", "sandbox", "image"])
def test_the_worker_follows_no_symlink_that_a_replica_made(
    rig: Rig, admin: Person, kind: str, tmp_path: Path
) -> None:
    with watched(rig.cluster.root / f"closed-{kind}") as (outside, check):
        team = Team(rig, admin, kind, outside, check)
        api, swapped = team.person.api, []

        # Between two tasks, and between a task and the packing of its outputs.
        for number, part in enumerate(team.random.sample(["in", "in/cur", "in/run"], 3)):
            name, at = f"swap{number}", team.random.randrange(2)
            script = f"if [ $TASK_INDEX = {at} ]; then {team.swap(name, part)} fi;"
            team.job(name, script, **team.given(name))
            swapped.append(team.folder / name / part)

        # Between two starts of a service, and before its probes.
        script = f"{USE} {team.swap('again', 'in')} sleep 0.2; exit 1"
        of_service = team.given("again")
        keys = of_service | {"health": {"exec": ["sh", "-c", USE], "every": "100ms"}}
        api.services.apply({"name": "again", "exec": ["sh", "-c", script], **keys})
        swapped.append(team.folder / "again/in")

        # All the time, by another replica, while tasks start and end.
        keys, path = team.given("race"), team.folder / "race/in"
        # While the folder is away, crun can make another for the mount of a task's `workdir`.
        back = f"until rm -rf {path} && mv -T {path}.old {path}; do :; done;"
        flip = f"{team.swap('race', 'in')} sleep 0.01; {back} sleep 0.03"
        script = f"until [ -e {path.parent}/go ]; do sleep 0.02; done; while :; do {flip}; done"
        only_all = {"volumes": {"all": keys["volumes"]["all"], "named": {}}}
        team.person.serve("flip", f"({script}) & :", **team.keys, **only_all)
        team.job("race", f"touch {path.parent}/go;", **keys, count=8, outputs=[])

        # In the folders that the worker makes, copies and deletes; also by a build.
        code = {"artifact": str(write_tree(tmp_path / "code", {"file": "text"}))}
        own = team.keys | code
        team.job("own", team.litter(), **own)
        team.job("shared", team.litter(), **own, outputs=[])
        builds = {
            "built": f"cd ..; mv source old; ln -s {outside} source",
            "packages": f"mkdir -p ../packages/lib; ln -s {outside} ../packages/lib/python",
        }
        for name, script in builds.items():
            team.job(name, "", **own, count=1, build=["sh", "-c", script])

        for name in team.jobs:
            team.wait(f"jobs/{name}", "is a link", "with a link")
        team.wait("services/again", "link", "'restarts': 2")
        assert all(path.is_symlink() for path in swapped)
        assert (team.folder / "race/go").exists()

        # A new replica finds the links there, and a caller reaches through them.
        team.job("later", "", **of_service, count=1)
        team.wait("jobs/later", "is a link")
        api.exec("flip", ["sh", "-c", team.litter()])
        team.person.cli("cp", "flip:out/secret", str(tmp_path / "copied"))
        team.person.cli("cp", str(tmp_path / "code/file"), "flip:out/")
        shown = [one.text for name in team.jobs for one in api.jobs.logs(name)]
        assert MARK not in " ".join([*shown, *tree(tmp_path).values()])

        for name in team.jobs:
            team.person.ask("DELETE", f"jobs/{name}")
        for name in ("again", "flip"):
            team.person.ask("DELETE", f"services/{name}")
        work = rig.folder("root") / "work"
        eventually(
            lambda: not any((*work.glob("tasks/*"), *work.glob(f"{kind}..shared.*"))),
            within=LONG_PATIENCE,
            what="the folders of the jobs are deleted",
        )


@pytest.mark.parametrize("worker", ["root", "user"])
def test_the_links_of_an_administrator_are_followed(rig: Rig, admin: Person, worker: str) -> None:
    top = rig.cluster.root / f"links-{worker}"
    write_tree(top, {"disk/team/run/file": "own", "data": "-> disk", "other/file": "other"})
    write_tree(top, {"disk/team/made": "-> ../../other", "chain": "-> data/team/made"})
    allowed = [f"{top}/data/team", f"{top}/chain"]
    person = member(admin, f"links-{worker}", sandbox=True, allow_paths=allowed)
    keys = {"sandbox": True, "workdir": f"{top}/data/team/run", **rig.on(worker)}
    assert person.run("read", "cat file; pwd >out", outputs=["out"], **keys) == ["own"]
    assert (top / "disk/team/run/out").read_text() == f"{top}/data/team/run\n"

    # No replica has had `team` on this node, but one on another node may share the disk.
    for name, path in (("inside", "data/team/made"), ("through", "chain")):
        declared = {"exec": ["true"], **keys, "volumes": {"data": {"host": f"{top}/{path}"}}}
        person.ask("PUT", f"services/{name}", declared)
        why = f"{top}/disk/team/made is a link, and replicas can write in {top}/disk/team"
        eventually(
            lambda name=name, why=why: why in str(person.ask("GET", f"services/{name}")),
            within=PATIENCE,
            what=why,
        )
        person.ask("DELETE", f"services/{name}")


def test_a_plain_process_follows_links_with_its_own_rights(rig: Rig) -> None:
    top = write_tree(rig.cluster.root / "app", {"v1/file": "one", "current": "-> v1"})
    for path in (top, top / "v1", top / "current"):
        os.lchown(path, 65534, -1)
    keys = {"workdir": f"{top}/current", "user": "nobody", **rig.on("root")}
    assert rig.output("current", "cat file", outputs=["file"], **keys) == "one"
    assert rig.ended("current")["run"]["state"] == "succeeded"


def test_another_account_gets_neither_stored_files_nor_the_workers_variables(
    rig: Rig, admin: Person, tmp_path: Path
) -> None:
    rig.start("keyed", prefix=["env", f"KEY={MARK}"])
    keys, work = rig.on("keyed"), rig.folder("keyed") / "work"
    blue, red = member(admin, "blue", user="nobody"), member(admin, "red", user="daemon")
    code = write_tree(tmp_path / "code", {"file": MARK})
    keys |= {"env": {"KEY": "${KEY:-}"}}
    rig.api.jobs.apply({"name": "open", "exec": ["true"], "artifact": str(code), **keys})
    rig.ended("open")
    assert blue.run("prep", f'echo "<$KEY>"; echo {MARK} >out', outputs=["out"], **keys) == ["<>"]
    inputs = str(write_tree(tmp_path, {"inputs": MARK}) / "inputs")
    script = "cat $TASK_NEEDS/prep/0/out"
    assert blue.run("report", script, needs=["prep"], each=inputs, **keys) == [MARK]

    files = [one for one, content in files_below(work) if MARK.encode() in content]
    assert {one.name for one in files} >= {"file", "out", "inputs"}
    script = "".join(f"cat {one} || true;" for one in files)
    assert red.run("look", f"{script} id -un", **keys) == ["daemon"]


def test_a_probe_does_not_get_the_nodes_null_device(rig: Rig) -> None:
    null = rig.cluster.root / "null"
    os.mknod(null, 0o20666, os.makedev(1, 3))
    own_null = f'mount --bind {null} /dev/null && exec "$@"'
    rig.start("probing", prefix=["unshare", "--mount", "sh", "-c", own_null, "-"])
    probe = {"exec": ["sh", "-ec", "cat; seq 100000; seq 100000 >&2"], "every": "100ms"}
    rig.service("probed", image=rig.pinned(rig.image), health=probe, **rig.on("probing"))
    rig.end("probed")
    assert null.stat().st_uid == 0
