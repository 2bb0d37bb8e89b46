"""`zlayerd apply` with real programs: releases, pipelines, and bad input."""

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest

import zlayer_native as zl
from tests.harness import ZLAYERD, eventually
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


def test_an_application_is_deployed_updated_and_removed(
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

    assert cluster.zlayerd("apply", "-f", str(shop)).count("unchanged") == 3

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


def test_a_dependency_can_be_reversed_but_a_cycle_is_refused(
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
def test_apply_refuses_an_address_variable_that_a_dependency_does_not_provide(
    remote: zl.blocking.Connection, tmp_path: Path, keys: str, told: str | None
):
    user = "name: user\nneeds: [a-b]\nexec: [a, '${A_B_HOST}:${A_B_PORT_SQL}']"
    folder = written(tmp_path, f"{user}\n---\nname: a-b\nexec: [a]\n{keys}")
    refusal = pytest.raises(zl.errors.InvalidRequest, match=re.escape(f"user: {told}"))
    with refusal if told else contextlib.nullcontext():
        remote.apply(folder, dry_run=True)


def test_a_dry_run_of_one_file_accepts_a_need_that_is_not_applied_yet(
    cluster: TemporaryCluster, tmp_path: Path
):
    (file := tmp_path / "train.yaml").write_text("{name: train, kind: job, exec: [a], needs: [x]}")
    assert "train" in cluster.zlayerd("job", "apply", "--dry-run", "-f", str(file))


def test_the_fixture_reports_a_refused_service_as_an_api_error(cluster: TemporaryCluster):
    with pytest.raises(ApiError, match="there is no service or job gone"):
        cluster.apply({"name": "lone", "exec": ["a"], "needs": ["gone"]})


def test_the_apply_commands_agree_on_what_is_unchanged(
    cluster: TemporaryCluster, remote: zl.blocking.Connection, tmp_path: Path
):
    declared = "name: {}\nartifact: .\nenv_file: a.vars\nexec: [a]\nreplicas: 0\n".format
    file = written(tmp_path, declared("packed")) / "app.yaml"
    folder = file.parent
    (folder / "other.yaml").write_text(declared("packed-too"))
    (folder / "a.vars").write_text("A=1")
    (folder / "main.py").write_text("1")

    def state() -> tuple[int, int | None]:
        found = remote.services.get("packed")
        return found.version, found.declared.artifact and found.declared.artifact.size

    remote.apply(folder)
    _, without_sources = state()
    assert cluster.zlayerd("service", "diff", "-f", str(file)) == ""
    cluster.zlayerd("service", "apply", "-f", str(file))
    remote.services.apply(file)
    remote.services.apply(zl.read_services(str(file))[0])
    assert [one.action for one in remote.apply(file)] == ["unchanged"]
    assert state() == (1, without_sources)

    # A new version has the files that its verb has always shipped.
    file.write_text(declared("packed") + "env: {B: 2}")
    remote.services.apply(file)
    _, whole = state()
    assert whole == without_sources + 3 * 1024
    assert {one.action for one in remote.apply(folder)} == {"unchanged"}
    assert state() == (2, whole)
    (folder / "main.py").write_text("2")
    assert {one.action for one in remote.apply(folder)} == {"updated"}
    assert state() == (3, without_sources)


def test_job_apply_does_not_rerun_an_unchanged_job_that_apply_created(
    cluster: TemporaryCluster, remote: zl.blocking.Connection, tmp_path: Path
):
    folder = written(tmp_path, "name: once\nkind: job\nartifact: .\nexec: ['false']\nretries: 0")
    (folder / "main.py").touch()
    (first,) = remote.apply(folder)
    remote.jobs.wait(first, LONG_PATIENCE, check=False)
    ended = remote.jobs.get("once").run
    assert "version 1, run 1" in cluster.zlayerd("job", "apply", "-f", str(folder))
    assert remote.jobs.get("once").run == ended
    assert [one.action for one in remote.apply(folder)] == ["retried"]


def test_service_apply_checks_all_before_it_changes_any(
    cluster: TemporaryCluster, remote: zl.blocking.Connection
):
    files = "name: fine\nexec: [a]\n---\nname: needy\nexec: [a]\nenv_from_secret: {A: gone}"
    with pytest.raises(subprocess.CalledProcessError) as refused:
        cluster.zlayerd("service", "apply", "-f", "-", input=files)
    assert ":6: env_from_secret.A: there is no secret gone" in refused.value.stderr
    assert "fine" not in [one.name for one in remote.services.list()]


def test_service_apply_moves_a_route_to_another_service(cluster: TemporaryCluster):
    plain = "---\nname: {}\nexec: [a]\nreplicas: 0\nports: {{http: auto}}\n".format
    route = "route: {host: shop.example.com}\n"
    for files in (plain("giver") + route, plain("giver") + plain("taker") + route):
        cluster.zlayerd("service", "apply", "-f", "-", "--wait", input=files)


UNIT = """
name: unit-api
vars: {script: exec sleep 600}
exec: [sh, -c, "${var.script}"]
restart: {delay: 100ms}
update: {healthy_for: HEALTHY_FOR}
---
name: unit-worker
artifact: .
volumes: {data: {}}
exec: [sh, -c, 'cat code >>"$VOLUME_DATA/seen"; exec sleep 600']
update: {healthy_for: 0s}
"""


def test_a_failed_release_is_rolled_back_as_a_whole_and_reported(
    cluster: TemporaryCluster, remote: zl.blocking.Connection, tmp_path: Path
):
    unit = written(tmp_path, UNIT.replace("HEALTHY_FOR", "0s"))
    (unit / "code").write_text("one\n")
    (unit / "old.yaml").write_text("name: unit-old\nreplicas: 0\nexec: ['true']")
    commit = committed(unit)
    remote.apply(unit, app="unit", message="First", wait=True, timeout=LONG_PATIENCE)
    (unit / "old.yaml").unlink()
    (unit / "code").write_text("two\n")
    written(tmp_path, UNIT.replace("HEALTHY_FOR", "4m"))
    words = ["apply", "-f", str(unit), "--app", "unit", "--prune", "--var", "script=exit 7"]
    done = subprocess.run([*ZLAYERD, *words, "--wait"], capture_output=True, text=True, check=False)
    assert done.returncode == 3, done.stderr
    assert "unit: release 2 began" in done.stdout
    assert re.search(r"unit-api failed: unit-api\.\d .*code 7\n", done.stderr)
    assert "release 2 failed, back to release 1: unit-api was " in done.stderr
    found = remote.apps.status("unit")
    assert found.verdict.health != "ok"
    assert {one.name: one.version for one in found.members} == found.releases[1].versions
    assert [(one.state, one.commit, one.message) for one in found.releases] == [
        ("failed", f"{commit}-dirty", ""),
        ("succeeded", commit, "First"),
    ]
    assert re.search(rf"1 +succeeded .* {commit[:8]} ", cluster.zlayerd("app", "status", "unit"))
    taken = r"app.yaml:2.* unit-api belongs to application unit: give each application a project"
    with pytest.raises(zl.ConfigError, match=taken):
        remote.apply(unit, app="other")
    cluster.zlayerd("app", "rm", "unit", "--yes", "--wait")
    assert not [one.name for one in remote.services.list() if one.name.startswith("unit-")]
    assert "unit-worker.0.data" in [one.name for one in remote.volumes.list()]


def test_apply_warns_about_services_that_were_removed_from_its_files(
    remote: zl.blocking.Connection, tmp_path: Path
):
    def warnings(*paths: Path) -> list[str]:
        with mock.patch("zlayer_native.client.connection.connection.get_logger") as logger:
            remote.apply(*paths)
        return [call.args[0].split()[0] for call in logger().warning.call_args_list]

    def declare(file: Path, *names: str) -> Path:
        file.parent.mkdir(exist_ok=True)
        file.write_text("---\n".join(f"name: {x}\nreplicas: 0\nexec: ['true']\n" for x in names))
        return file

    first = declare(tmp_path / "site/a.yaml", "stays", "cut")
    second = declare(tmp_path / "site/b.yaml", "deleted")
    assert warnings(first.parent) == []
    assert warnings(declare(tmp_path / "other/a.yaml", "elsewhere")) == []
    second.unlink()
    assert warnings(declare(first, "stays")) == ["cut"]
    assert warnings(first.parent) == ["cut", "deleted"]
    assert warnings(declare(tmp_path / "other/b.yaml", "deleted")) == []
    remote.services.remove("cut")
    assert warnings(first.parent) == []


def test_a_waiting_apply_fails_when_its_service_is_stopped_before_it_has_run(
    remote: zl.blocking.Connection, tmp_path: Path
):
    folder = written(tmp_path, "name: unplaced\nselect: a=b\nexec: ['true']")
    with ThreadPoolExecutor() as pool:
        applying = pool.submit(remote.apply, folder, wait=True, timeout=LONG_PATIENCE)
        eventually(
            lambda: "unplaced" in [service.name for service in remote.services.list()],
            within=LONG_PATIENCE,
            what="the service",
        )
        remote.services.stop("unplaced")
        with pytest.raises(zl.RolloutFailed, match="unplaced is stopped"):
            applying.result()
