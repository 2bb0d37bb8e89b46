"""`zlayerd apply` with real programs: releases, pipelines, and bad input."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from zlayer_native.errors import ApiError
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

SHOP = """
name: web
vars: {release: one, out: OUT}
needs: [db, migrate]
artifact: .
env_file: web.env
update: {healthy_for: 0s}
exec: [sh, -c, 'echo web ${var.release} $URL >>${var.out}/order; exec sleep 600']
---
name: migrate
kind: job
vars: {release: one, out: OUT}
needs: db
artifact: .
exec: [PYTHON, migrate.py, "${var.release}", "${var.out}"]
---
name: db
replicas: 1
ports: {sql: auto}
health: {tcp: true, every: 200ms}
update: {healthy_for: 0s}
exec: [PYTHON, -m, http.server, -b, 127.0.0.1, "${PORT_SQL}"]
"""
MIGRATE = """
import os, socket, sys
socket.create_connection((os.environ["DB_HOST"], os.environ["DB_PORT_SQL"]))
with open(sys.argv[2] + "/order", "a") as file:
    print("migrate", sys.argv[1], file=file)
sys.exit(os.path.exists(sys.argv[2] + "/broken"))
"""
PIPELINE = """
name: report
kind: job
needs: [prep]
exec: [sh, -c, 'cat "$TASK_NEEDS"/prep/*/word >OUT/report; test ! -e OUT/broken']
---
name: prep
kind: job
each: words.txt
outputs: [word]
exec: [sh, -c, 'printf "%s|" "${TASK_INPUT}" >word']
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    settings = {"cluster.heartbeat_grace": 600}
    with TemporaryCluster(workers=1, settings=settings, timeout=LONG_PATIENCE) as running:
        yield running


@pytest.fixture
def remote(
    cluster: TemporaryCluster, monkeypatch: pytest.MonkeyPatch
) -> Iterator[zl.blocking.Connection]:
    for name, value in cluster.env.items():
        monkeypatch.setenv(name, value)
    with zl.blocking.connect() as connection:
        yield connection


def written(out: Path, text: str) -> Path:
    (folder := out / "app").mkdir(exist_ok=True)
    (folder / "app.yaml").write_text(
        text.replace("OUT", str(out)).replace("PYTHON", sys.executable)
    )
    return folder


def actions(cluster: TemporaryCluster, folder: Path, *words: str) -> list[str]:
    done = json.loads(cluster.zlayerd("apply", "-f", str(folder), "-o", "json", *words))
    return [one["action"] for one in done["items"]]


def committed(folder: Path) -> str:
    git = ["git", "-C", str(folder), "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for words in ("init -q", "add .", "commit -qm first"):
        subprocess.run([*git, *words.split()], check=True)
    return subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()


def test_the_life_of_an_application(
    cluster: TemporaryCluster, remote: zl.blocking.Connection, tmp_path: Path
):
    shop, order = written(tmp_path, SHOP), []
    (shop / "migrate.py").write_text(MIGRATE)
    (shop / "web.env").write_text("URL=${DB_HOST}:${DB_PORT_SQL}\n")
    commit = committed(shop)

    def expect(*lines: str) -> None:
        (db,) = remote.services.get("db").replicas  # Its endpoints follow a moment later.
        order.extend(line.format(db=f"{db.address}:{db.ports['sql']}") for line in lines)
        eventually(
            lambda: (tmp_path / "order").read_text().splitlines() == order,
            within=LONG_PATIENCE,
            what=str(order),
        )

    assert cluster.apply(shop).versions[0].commit == commit
    expect("migrate one", "web one {db}")

    # With nothing to do, the command loads no models.
    command = [sys.executable, "-X", "importtime", "-m", "zlayer_native.cli", "apply", "-f", shop]
    done = subprocess.run(command, env=os.environ, capture_output=True, text=True, check=True)
    assert done.stdout.count("unchanged") == 3
    assert "pydantic" not in done.stderr

    diff = cluster.zlayerd("apply", "-f", str(shop), "--var", "release=two", "--dry-run")
    assert "\n-- one\n+- two\n" in diff
    (tmp_path / "broken").touch()
    with pytest.raises(subprocess.CalledProcessError) as failed:
        actions(cluster, shop, "--var", "release=two", "--wait", "-m", "Fix the cart")
    assert failed.value.returncode == 3
    with pytest.raises(zl.RolloutFailed, match="version 2 was not started: run 2 of migrate"):
        cluster.service("web")
    assert [(one.version, one.state) for one in remote.services.get("web").replicas] == [
        (1, "healthy")
    ]
    shell = cluster.zlayerd("run", "--like", "web", "--", "printenv", "URL")
    assert shell.strip() == str(remote.services.endpoints("db")[0])

    (tmp_path / "broken").unlink()
    assert actions(cluster, shop, "--var", "release=two", "--wait")[:2] == ["unchanged", "retried"]
    expect("migrate two", "migrate two", "web two {db}")
    for verb in (("service", "inspect", "web"), ("job", "ps", "migrate")):
        assert f"commit {commit[:12]}: Fix the cart" in cluster.zlayerd(*verb)

    # These files are in the folder that both have as their artifact.
    (shop / "web.env").write_text("URL=${DB_HOST}:${DB_PORT_SQL}\nMORE=1\n")
    written(tmp_path, SHOP.replace("release: one", "release: two").replace("600", "601"))
    assert actions(cluster, shop, "--wait") == ["unchanged", "unchanged", "updated"]
    expect("web two {db}")
    assert remote.services.get("web").versions[-1].commit == f"{commit}-dirty"

    remote.services.wait(remote.services.restart("db"), LONG_PATIENCE)
    expect("web two {db}")
    assert order[-1] != order[-2]

    # `migrate` needs db too, but has ended.
    command = [sys.executable, "-m", "zlayer_native.cli"]
    for noun, name in (("service", "db"), ("job", "migrate"), ("service", "web")):
        words = [*command, noun, "rm", "--yes", name]
        done = subprocess.run(words, capture_output=True, text=True, check=True)
        told = [] if name == "web" else [f"{name}: still needed by web"]
        assert re.findall(r"\w+: still needed by [^:]+", done.stderr) == told


def test_a_pipeline_runs_without_its_caller_and_again_with_new_inputs(
    cluster: TemporaryCluster, remote: zl.blocking.Connection, tmp_path: Path
):
    folder = written(tmp_path, PIPELINE)
    (folder / "words.txt").write_bytes(b'\xef\xbb\xbfa b\r\n\r\n"$(c)\r\n')
    assert actions(cluster, folder) == ["created", "created"]
    remote.jobs.wait("report", LONG_PATIENCE)
    assert (tmp_path / "report").read_text() == 'a b|"$(c)|'
    assert [one.action for one in remote.apply(folder)] == ["unchanged", "unchanged"]

    (folder / "words.txt").write_text("d")
    assert [one.action for one in remote.apply(folder, dry_run=True)] == ["updated", "rerun"]
    (tmp_path / "broken").touch()
    with pytest.raises(zl.JobFailed, match="report"):
        remote.apply(folder, wait=True, timeout=LONG_PATIENCE)
    with pytest.raises(subprocess.CalledProcessError) as cancelled:
        cluster.zlayerd("run", "--needs", "report", "--", "true")
    assert "run 2 of report failed" in cancelled.value.stderr
    (tmp_path / "broken").unlink()
    assert cluster.apply(folder).name == "report"
    assert (tmp_path / "report").read_text() == "d|"


def test_needed_outputs_outlive_their_job(remote: zl.blocking.Connection, tmp_path: Path):
    jobs, write = remote.jobs, ["sh", "-c", "echo $TASK_INPUT >n"]
    jobs.wait(jobs.apply(zl.Job(name="early", each=[7, 7], outputs=["n"], exec=write)))
    jobs.apply(zl.Job(name="late", schedule="0 0 29 2 *", exec=["true"]))
    read = ["sh", "-c", f"cat $TASK_NEEDS/early/*/n >{tmp_path}/read"]
    assert (
        "waiting for the next run of late"
        in jobs.apply(zl.Job(name="reader", needs=["early", "late"], exec=read)).notes
    )
    jobs.remove("early")
    jobs.trigger("late")
    jobs.wait("reader", LONG_PATIENCE)
    assert (tmp_path / "read").read_text() == "7\n7\n"


def test_run_gives_each_task_its_line(cluster: TemporaryCluster):
    lines = [f"é {n} ${{HOME}} $(x)" for n in range(300)]
    out = cluster.zlayerd(
        "run", "--each", "-", "--", "echo", "${TASK_INPUT}", input="\n".join(lines)
    )
    assert sorted(out.splitlines()) == sorted(lines)


@pytest.mark.parametrize(
    ("keys", "told"),
    [
        ("needs: [bad]", "needs: a cycle: bad needs bad"),
        ("needs: [goods]", "needs: there is no service or job goods .* did you mean good"),
        ("env_from_secret: {A: gone}", "env_from_secret.A: there is no secret gone"),
        ("schedule: '61 * * * *'", "schedule.cron: "),
    ],
)
def test_a_fault_in_the_last_document_changes_nothing(
    remote: zl.blocking.Connection, tmp_path: Path, keys: str, told: str
):
    folder = written(
        tmp_path, f"name: good\nexec: [a]\n---\nname: bad\nkind: job\nexec: [a]\n{keys}"
    )
    with pytest.raises(zl.ConfigError, match=f"app.yaml:7: {told}"):
        remote.apply(folder)
    assert "good" not in [one.name for one in remote.services.list()]


def test_an_order_can_be_turned_round_but_not_closed(
    remote: zl.blocking.Connection, tmp_path: Path
):
    job = "---\nname: {}\nkind: job\nexec: ['true']\nneeds: [{}]\n".format
    for first, second in ("xy", "yx"):
        done = remote.apply(written(tmp_path, job(second, first) + job(first, "")), wait=True)
        assert [one.name for one in done] == [first, second]
    with pytest.raises(zl.ConfigError, match="y needs x needs y"):
        remote.apply(written(tmp_path, job("y", "x")))


@pytest.mark.parametrize(
    ("keys", "told"),
    [
        ("ports: {sql: auto}", None),
        ("ports: {sql: auto}\nreplicas: 2", "${A_B_HOST}, ${A_B_PORT_SQL}: a-b has 2 replicas"),
        ("ports: {pg: auto}", "${A_B_PORT_SQL}: a-b gives only ${A_B_HOST}, ${A_B_PORT_PG}"),
        ("kind: job", "${A_B_HOST}, ${A_B_PORT_SQL}: a-b is a job"),
    ],
)
def test_an_address_that_a_need_does_not_give_is_pointed_out(
    remote: zl.blocking.Connection, tmp_path: Path, keys: str, told: str | None
):
    user = "name: user\nneeds: [a-b]\nexec: [a, '${A_B_HOST}:${A_B_PORT_SQL}']"
    folder = written(tmp_path, f"{user}\n---\nname: a-b\nexec: [a]\n{keys}")
    notes = [note for note in remote.apply(folder, dry_run=True)[1].notes if "A_B" in note]
    assert [note[: len(told or "")] for note in notes] == [told] * bool(told)


def test_the_fixture_reports_a_refused_service_as_an_api_error(cluster: TemporaryCluster):
    with pytest.raises(ApiError, match="there is no service or job gone"):
        cluster.apply({"name": "lone", "exec": ["a"], "needs": ["gone"]})
