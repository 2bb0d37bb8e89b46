"""A service's SQLite rows and uploads outlive its replicas, with `keep` and without."""

import re
import tarfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.inside.caller import Caller, open_folder
from tests.cluster.support.servers import Servers
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Each start adds a row. With an argument, it only prints the rows.
PROGRAM = """\
import sqlite3, sys, time
database = sqlite3.connect("notes", isolation_level=None)
database.execute("pragma journal_mode = wal")
database.execute("create table if not exists rows (text)")
if sys.argv[1] != "show":
    database.execute("insert into rows values (?)", [sys.argv[1]])
print(*(text for (text,) in database.execute("select text from rows")), flush=True)
time.sleep(600 * sys.argv[1].isdecimal())
"""
SERVICE = """\
name: web
artifact: .
exec: [python3, main.py, "%s"]
update: {healthy_for: 0s}
stop: {timeout: 1s}
"""
MIGRATED = """\
keep: [notes, media/]
needs: [migrate]
---
name: migrate
kind: job
settings_from: web
exec: [python3, main.py, migrated]
"""


@pytest.fixture
def caller() -> Iterator[Caller]:
    with open_folder() as root, closing(Servers(root, 1, heartbeat_grace=300)) as servers:
        servers.form()
        for name in ("a", "b"):
            servers.start_worker(name, servers.token())
        servers.wait_settled()
        with Caller(servers[1]) as found:
            yield found


def test_data_outlives_a_rollback_and_the_update_that_first_keeps_it(
    caller: Caller, tmp_path: Path
) -> None:
    (tmp_path / "main.py").write_text(PROGRAM)

    def apply(text: str) -> tuple[int, bytes, str]:
        (tmp_path / "web.yaml").write_text(text)
        return caller.cli("apply", "-f", tmp_path / "web.yaml", "--wait")

    def wait_for_rows(pattern: str) -> None:
        def rows() -> str:
            return caller.sh("web", "python3 main.py show").strip()

        eventually(lambda: re.fullmatch(pattern, rows()), within=PATIENCE, what=rows)

    assert apply(SERVICE % 1 + "disposable: [notes]\n")[0] == 0
    assert apply(SERVICE % 2)[0] == 0
    wait_for_rows("2")
    caller.sh("web", "mkdir media && echo picture >media/upload")
    eventually(
        lambda: "media/upload" in caller.cli("service", "ps", "web")[2],
        within=PATIENCE,
        what="the report",
    )
    node = caller.api.services.get("web").replicas[0].node_id
    drained = caller.cli("node", "drain", str(node), "--detach")
    for code, _, error in (apply(SERVICE % 3), caller.cli("service", "restart", "web"), drained):
        assert (code != 0, "`keep: [notes]`" in error) == (True, True), error

    code, _, error = apply(SERVICE % 4 + MIGRATED)
    assert code == 0, error
    # The old version may restart while the migration runs, and write its row after the new one.
    wait_for_rows(rows := "2( 2)* migrated( 2)* 4( 2)*")
    # Each task changes a file of the artifact, so that the next one gets a new copy.
    task = "python3 main.py task && echo >>main.py"
    like = ("--like", "web", "--count", "3", "--parallel", "1")
    code, _, error = caller.cli("run", *like, "--", "sh", "-c", task)
    assert code == 0, error
    wait_for_rows(f"{rows} task task task")
    assert caller.cli("service", "rollback", "web", "--wait")[0] == 0
    wait_for_rows(f"{rows} task task task 2")
    assert caller.sh("web", "cat media/upload") == "picture\n"
    assert "an earlier version keeps media/, notes" in apply(SERVICE % 5)[2]

    caller.sh("web", "echo replaced >new && mv new notes")
    export = ("volume", "export", "web-kept", "--file", tmp_path / "kept.tar")
    assert "export with --stop" in caller.cli(*export, "--live")[2]
    assert caller.cli(*export, "--stop")[0] == 0
    with tarfile.open(tmp_path / "kept.tar") as archive:
        (member,) = (member for member in archive if Path(member.name).name == "notes")
        assert archive.extractfile(member).read() == b"replaced\n"
