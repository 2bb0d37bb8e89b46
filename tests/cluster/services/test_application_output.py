"""The warnings of every way to apply, and the logs of an application."""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

import zlayer_native as zl
from tests.cluster.support.operating import Operator
from tests.harness import ZLAYERD, eventually
from tests.patience import LONG_PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture
def remote(
    operator: Operator, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Iterator[zl.blocking.Connection]:
    for name, value in operator.env.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(tmp_path)
    with zl.blocking.connect() as connection:
        yield connection


def service(name: str, script: str = "true", **keys: Any) -> dict[str, Any]:
    command = ["sh", "-c", f"{script}; exec sleep 600"]
    return {"name": name, "exec": command, "update": {"healthy_for": "0s"}, **keys}


def written(*documents: dict[str, Any]) -> str:
    Path("app.yaml").write_text(yaml.safe_dump_all(documents))
    return "app.yaml"


def warnings(remote: zl.blocking.Connection, app: str, *documents: Any, **how: Any) -> str:
    done = remote.apply(written(*documents), app=app, wait="dry_run" not in how, **how)
    return "\n".join(note for one in done for note in one.notes if note.startswith("warning"))


@pytest.mark.parametrize("kind", ["service", "job"])
def test_every_way_to_apply_gives_the_same_warnings(
    remote: zl.blocking.Connection, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    remote.services.apply(service("queue"))
    Path("app.env").write_text("A=$B\n")
    keys = {"env_file": "app.env"}
    file = written({"name": kind, "kind": kind, "exec": ["sleep", "600"], "needs": "queue", **keys})
    said = {"one": str(getattr(remote, f"{kind}s").apply(file).notes)}
    said["all"] = str(remote.apply(file)[0].notes) + caplog.text
    for verb in (f"{kind} apply", "apply", f"apply --app {kind}"):
        command = [*ZLAYERD, *verb.split(), "-f", file]
        said[verb] = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    counts = {way: text.count("$NAME without braces") for way, text in said.items()}
    assert counts == dict.fromkeys(said, 1)


def test_apply_refuses_a_volume_of_another_application(remote: zl.blocking.Connection) -> None:
    db, media = service("db", volumes={"data": {}}), {"media": {"shared": True}}
    web, other = service("web", volumes=media), service("other", volumes=media)
    assert warnings(remote, "blog", db, web) == ""
    assert warnings(remote, "blog", web, prune=True) == ""
    assert warnings(remote, "blog", db, web, other, dry_run=True) == ""
    with pytest.raises(zl.InvalidRequest, match="media is used by web"):
        warnings(remote, "wiki", other, dry_run=True)

    remote.apps.remove("blog", wait=True)
    with pytest.raises(zl.InvalidRequest, match=r"db\.0\.data already exists"):
        remote.services.apply(db, dry_run=True)
    with pytest.raises(zl.InvalidRequest, match="--accept-volume data --accept-volume media"):
        warnings(remote, "wiki", db, other)
    assert "wiki" not in [app.name for app in remote.apps.list()]
    assert warnings(remote, "wiki", db, other, accept_volumes=["data", "media"]) == ""
    assert warnings(remote, "wiki", db, other) == ""


def test_a_volume_of_another_project_is_no_obstacle(remote: zl.blocking.Connection) -> None:
    remote.projects.create("staging")
    store = service("store", volumes={"data": {}})
    with zl.blocking.connect(project="staging") as staging:
        warnings(staging, "first", store)
        staging.apps.remove("first", wait=True)
        with pytest.raises(zl.InvalidRequest, match=r"store\.0\.data"):
            warnings(staging, "second", store, dry_run=True)
    assert warnings(remote, "second", store, dry_run=True) == ""


def test_application_logs_cover_its_services_and_jobs_and_follow_a_release(
    operator: Operator, remote: zl.blocking.Connection
) -> None:
    job = {"name": "migrate", "kind": "job", "exec": ["echo", "migrated"]}
    unstarted = {**job, "name": "report", "schedule": {"cron": "0 0 29 2 *"}}
    others = (job, unstarted, service("idle", replicas=0), service("gone"))
    remote.apply(written(service("api", "seq 2"), *others), app="shop", wait=True)
    remote.services.remove("gone")
    operator.apply(service("outsider", "echo unrelated"))

    def lines(**which: Any) -> list[str]:
        found = (one for one in remote.apps.logs("shop", **which) if one.stream != "guard")
        return sorted(f"{one.replica} | {one.text}" for one in found)

    expected = ["api.0 | 1", "api.0 | 2", "migrate.0 | migrated"]
    eventually(lambda: lines() == expected, within=LONG_PATIENCE, what="all have written")
    assert "api.0 | 1" not in lines(tail=1)
    printed = operator.zlayerd("app", "logs", "shop", "--since", "1h").splitlines()
    assert sorted(line for line in printed if " | " in line) == expected
    assert "no application" in operator.refused("app", "logs", "unknown")

    command = [*ZLAYERD, "app", "logs", "shop", "--follow", "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as cli, contextlib.ExitStack() as ending:
        ending.callback(cli.kill)
        followed = ending.enter_context(contextlib.closing(remote.apps.logs("shop", follow=True)))
        flows = ((json.loads(line)["text"] for line in cli.stdout), (one.text for one in followed))
        assert all("migrated" in flow for flow in flows)
        remote.apply(written(service("api", "echo new"), *others[:-1]), app="shop")
        assert all("new" in flow for flow in flows)
