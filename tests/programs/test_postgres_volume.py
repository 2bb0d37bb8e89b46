"""PostgreSQL under writes loses no row while its volume is moved, restored or lost."""

import contextlib
import itertools
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.single_node import SingleNode
from tests.folders import paths_below
from tests.harness import Cluster, Server, cluster, end_guards, eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.programs.programs import Postgres
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]

SAME_CLUSTER = ("--same-cluster", "--even-if-reachable")
START = """
test -e $VOLUME_DATA/PG_VERSION || initdb --no-sync --auth=trust -D $VOLUME_DATA
exec postgres -D $VOLUME_DATA -h '' -k $SOCKETS
"""


class Database:
    """The service `db`, with a client that keeps inserting rows."""

    def __init__(self, server: Server, root: Path) -> None:
        self._server, self.committed = server, set[int]()
        self._sockets = root / "sockets"
        self._sockets.mkdir()
        shutil.chown(self._sockets, Postgres.user)
        self._numbers = itertools.count()
        service = {
            "name": "db",
            "user": Postgres.user,
            "exec": ["sh", "-ec", START],
            "env": {
                "SOCKETS": str(self._sockets),
                "PATH": f"{Path(shutil.which('postgres')).resolve().parent}:/usr/bin:/bin",
            },
            "volumes": {"data": {}},
            "stop": {"signal": "SIGINT", "timeout": "5m"},
        }
        answer = server.client.put("/api/v1/services/db", json=service)
        assert answer.is_success, answer.text
        self._query("create table if not exists rows (number int); select 1")

    def _psql(self) -> subprocess.Popen[str]:
        command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", str(self._sockets)]
        pipes: Any = {
            "stdin": subprocess.PIPE,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.DEVNULL,
        }
        return subprocess.Popen(command, user=Postgres.user, cwd="/", text=True, **pipes)

    def _query(self, text: str) -> str:
        def ask() -> str:
            if not any(self._sockets.iterdir()):
                return ""
            with self._psql() as psql:
                return psql.communicate(text)[0]

        return eventually(ask, within=LONG_PATIENCE, what=self.reason)

    def reason(self) -> str:
        return self._server.get("/api/v1/services/db")["verdict"]["reason"]

    def rows(self) -> set[int]:
        return {*map(int, self._query("select -1 union select number from rows").split())} - {-1}

    def check(self) -> None:
        committed = {*self.committed}
        assert committed <= self.rows()

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Inserts rows from before the block until one has been committed after it."""
        is_over = threading.Event()

        def write() -> None:
            while not is_over.wait(0.3):
                with contextlib.suppress(OSError), self._psql() as psql:
                    while not is_over.wait(0.02):
                        number = next(self._numbers)
                        psql.stdin.write(f"insert into rows values ({number}) returning number;\n")
                        psql.stdin.flush()
                        if psql.stdout.readline() != f"{number}\n":
                            break
                        self.committed.add(number)

        def one_more() -> None:
            count = len(self.committed)
            eventually(lambda: len(self.committed) > count, within=LONG_PATIENCE, what=self.reason)

        (writer := threading.Thread(target=write)).start()
        try:
            one_more()
            yield
            one_more()
        finally:
            is_over.set()
            writer.join()
        self.check()

    def wait_for_advice(self, command: str) -> None:
        eventually(lambda: command in self.reason(), within=PATIENCE, what=self.reason)

    def lose_machine(self, folder: Path) -> None:
        """Ends the replicas of a daemon that has been killed."""
        end_guards(folder)
        for socket in self._sockets.iterdir():
            socket.unlink()


class DatabaseOnWorkers(Database):
    """The same on one of the workers a and b."""

    def __init__(self, running: Cluster) -> None:
        self.cluster = running
        self._workers = {name: running.start_worker(name, running.token()) for name in "ab"}
        running.wait_placeable("a", "b", within=PATIENCE)
        super().__init__(running, running.root)

    def node(self) -> str:
        return str(self.cluster.get("/api/v1/volumes")["items"][0]["node"])

    def enrol_again(self, name: str) -> None:
        self._workers[name].kill()
        shutil.rmtree(self.cluster.root / name / "worker/identity")
        self._workers[name] = self.cluster.start_worker(name, self.cluster.token())

    def lose(self, name: str) -> None:
        self._workers[name].kill()
        self.lose_machine(self.cluster.root / name)

    def adopt(self) -> None:
        self.wait_for_advice("volume adopt db.0.data")
        assert "db.0.data: adopted" in self.cluster.cli("volume", "adopt", "--all")

    def restore(self, backup: Path, *options: str) -> None:
        self.cluster.server.kill()
        shutil.rmtree(self.cluster.data / "control" if options else self.cluster.data)
        self.cluster.cli(
            "raft",
            "snapshot",
            "restore",
            str(backup),
            "--data-dir",
            str(self.cluster.data),
            *options,
        )
        self.cluster.forget_client()
        self.cluster.start_server()


@pytest.fixture
def postgres(public_programs: None) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can run a replica as postgres")
    require(by="test-programs-setup", **Postgres.commands)


@pytest.fixture
def database(root: Path, postgres: None) -> Iterator[DatabaseOnWorkers]:
    with cluster(root, heartbeat_min_ttl=2, heartbeat_grace=20) as running:
        yield DatabaseOnWorkers(running)


def move(database: DatabaseOnWorkers) -> None:
    database.cluster.cli("volume", "move", "db.0.data", "--yes")


def test_rows_survive_a_move_and_the_restore_of_an_older_backup(
    database: DatabaseOnWorkers, root: Path
) -> None:
    cli, first = database.cluster.cli, database.node()
    with database.writing():
        cli("raft", "snapshot", "save", str(root / "backup"))
        move(database)
    assert database.node() != first
    with database.writing():
        database.restore(root / "backup", *SAME_CLUSTER)
        database.adopt()
    exported = database.rows()
    cli("volume", "export", "db.0.data", "--stop", "--file", str(root / "db.tar"))
    with database.writing():
        pass
    cli("volume", "import", "db.0.data", "--yes", "--file", str(root / "db.tar"))
    assert database.rows() == exported


@pytest.mark.slow
def test_rows_survive_new_enrolments_a_new_cluster_and_a_lost_disk(
    database: DatabaseOnWorkers, root: Path
) -> None:
    cli = database.cluster.cli
    with database.writing():
        database.enrol_again(database.node())
        database.adopt()
    cli("node", "remove", "--state", "Unreachable", "--yes")
    with database.writing():
        cli("raft", "snapshot", "save", str(root / "backup"))
        database.restore(root / "backup")
        assert len(database.cluster.client.get("/api/v1/volumes").json()["unreported"]) == 2
        for name in "ab":
            database.enrol_again(name)
        database.adopt()
    cli("node", "remove", "--state", "Unreachable", "--yes")
    with database.writing():
        exported = {*database.committed}
        cli("volume", "export", "db.0.data", "--stop", "--file", str(root / "db.tar"))

    lost = database.node()
    database.lose(lost)
    database.wait_for_advice("volume import db.0.data")
    other = "a" if lost == "b" else "b"
    cli("volume", "import", "db.0.data", "--node", other, "--yes", "--file", str(root / "db.tar"))
    assert exported <= database.rows()


@pytest.mark.slow
def test_rows_survive_the_replacement_of_a_single_node(root: Path, postgres: None) -> None:
    with contextlib.closing(SingleNode(root, 1)) as nodes:
        node, backup, export = nodes.form(), str(root / "backup"), str(root / "db.tar")
        database = Database(node, root)

        def cli(*args: str) -> None:
            done = node.cli(*args)
            assert done.returncode == 0, done.stderr

        def replace_machine(old: Path, *copied: str) -> None:
            node.kill()
            database.lose_machine(node.root)
            node.data.rename(old)
            node.data.mkdir()
            for name in ("cluster", *copied):
                subprocess.run(["cp", "-a", old / name, node.data], check=True)
            where = ("-c", str(nodes.config(node)), "--data-dir", str(node.data))
            cli("raft", "snapshot", "restore", backup, *where, *SAME_CLUSTER)
            node.forget_client()
            nodes.restart(node)

        with database.writing():
            cli("raft", "snapshot", "save", backup)
            exported = {*database.committed}
            cli("volume", "export", "db.0.data", "--stop", "--file", export)
        with database.writing():
            replace_machine(root / "first", "services")

        replace_machine(root / "second")
        database.wait_for_advice("volume import db.0.data")
        assert not [one for one in paths_below(node.data) if one.name == "PG_VERSION"]
        cli("volume", "import", "db.0.data", "--yes", "--file", export)
        assert exported <= database.rows()
