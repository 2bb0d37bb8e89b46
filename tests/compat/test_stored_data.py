"""Today's build opens a copy of what each release stored, and finds what was written."""

import json
import os
import platform
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

import zlayer_native
from tests.builds import RECORDED, RELEASES, TODAY
from tests.compat.record import STORED
from tests.compat.stored import applications, guard, raft_log, samples, slurm, team
from tests.compat.stored.site import READ_S, Site, address, differences, flat, site
from tests.compat.stored.write import BEFORE_0_4, unpack
from tests.harness import eventually, placeable
from tests.patience import LONG_PATIENCE
from tests.requirements import require
from zlayer_native._bridge.levels import feature_levels
from zlayer_native.errors import TokenInvalid
from zlayer_native.identity.authority import Authority
from zlayer_native.node.config import load_config, render

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@dataclass
class Opened:
    """A release's data under today's servers."""

    site: Site
    #: What the release said that it had stored.
    written: dict[str, Any]
    #: The state of each server, before any test has changed it.
    found: dict[str, dict[str, Any]]
    inside: Callable[..., Any]

    def zlayerd(self, *args: str) -> Any:
        code, out, err = self.inside("zlayerd", [*args, "-o", "json"], {})
        assert code == 0, err
        return json.loads(out)

    def check_values(self, server: str, written: dict[str, Any]) -> None:
        for key, (value, revision) in written["values"].items():
            found = self.site.get(server, f"values/{key}")
            assert (found["value"], found["revision"]) == (value, revision), (server, key)
        assert self.site.request(server, "GET", "values/filler").status_code == 404


@pytest.fixture(scope="module")
def opened(release: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Opened]:
    require(cc="gcc")
    scratch = tmp_path_factory.mktemp(release)
    written = unpack(RECORDED / release / STORED, scratch / "data")
    if "applications" in written:
        applications.relocate(scratch / "data", written["applications"])
    # For the backup: the running server deletes a checkpoint once its task has succeeded.
    if (artifacts := scratch / "data/first/artifacts").exists():
        shutil.copytree(artifacts, scratch / "data/saved-artifacts")
    (scratch / "data/bin").mkdir()
    (scratch / "data/bin/go-on").touch(0o700)
    with site(TODAY, scratch / "data", scratch, READ_S) as running, running.build.inside() as call:
        for name in written["servers"]:
            running.start_server(name)
        yield Opened(running, written, {n: running.state(n) for n in written["servers"]}, call)


@pytest.fixture(scope="module", params=RELEASES)
def release(request: pytest.FixtureRequest) -> str:
    return request.param


def test_servers_have_their_state_from_a_snapshot_and_the_entries_after_it(opened: Opened) -> None:
    for name, written in opened.written["servers"].items():
        assert differences(written["state"], opened.found[name]) == [], name
        if "values" in written:
            opened.check_values(name, written)
            lock = {"holder": "0123456789abcdef" * 2, "ttl_ms": 5_000}
            assert opened.site.send(name, "POST", f"locks/{name}", lock)["fence"] > written["fence"]


def test_servers_serve_only_at_a_level_that_this_version_runs(opened: Opened) -> None:
    for name in opened.written["servers"]:
        assert opened.site.get(name, "raft/feature-level")["level"] >= feature_levels()[0]


def test_work_and_tokens_are_in_their_projects_and_older_ones_in_default(opened: Opened) -> None:
    has_team = "team" in opened.written
    projects = opened.site.get("first", "projects")["items"]
    assert [one["name"] for one in projects] == ["default", *[team.PROJECT] * has_team]
    for project in projects:
        for kind in ("services", "jobs"):
            listed = opened.site.get("first", f"{kind}?project={project['name']}")["items"]
            assert project[kind] == len(listed)
    tokens = opened.site.get("first", "cluster/api-tokens")["items"]
    limited = {token["name"]: token["project"] for token in tokens if "project" in token}
    assert limited == ({"ada": team.PROJECT} if has_team else {})


def test_a_worker_is_the_same_node_without_a_token(opened: Opened) -> None:
    identity = opened.site.root / "worker/worker/identity"
    # Nothing listens there: a worker that has stored the list of servers finds them by that.
    told = {"server": address("restored", 9)} if (identity / "servers.json").exists() else {}
    if "applications" in opened.written:
        # A new leader expects all workers back for 30 s, and may give the waiting script to any.
        eventually(
            lambda: not placeable(opened.site.get("first", "cluster/nodes")["items"]),
            within=LONG_PATIENCE,
            what="the stored workers, which are off, take no tasks",
        )
    node = opened.site.start_worker("worker", "--label", "gpu=a100", **told)
    state = opened.written["servers"]["first"]["state"]
    assert state[f"cluster/nodes {node['id']} name"] == "worker"
    assert node["labels"] == {"gpu": "a100", "site": "x"}
    # The label `site` is the token's: only `labels.json` tells the worker of it.
    lines = opened.site.processes["worker"].text().splitlines()
    assert '"site": "x"' in next(line for line in lines if "this machine is a member" in line)
    if "services running name" in state:
        eventually(
            lambda: opened.site.get("first", "services/running")["ready"] == 1,
            within=LONG_PATIENCE,
            what="the stored service runs",
        )
    if "jobs shards name" in state:
        check_jobs(opened)
    if "team" in opened.written:
        check_team(opened)
    if "applications" in opened.written:
        applications.check(opened.site, opened.written["applications"])
    if "slurm" in opened.written:
        slurm.check(opened.site, opened.written["slurm"])
    eventually(
        lambda: (
            opened.site.get("first", f"cluster/nodes/{node['id']}")["profile"]["version"]
            == zlayer_native.__version__
        ),
        within=LONG_PATIENCE,
        what="the node shows the version that it runs now",
    )


def check_jobs(opened: Opened) -> None:
    """The stored run goes on where it was, with its artifact and its secret."""
    running = opened.site
    assert running.get("first", "jobs/yearly")["next_run_ms"] == opened.written["next_run_ms"]
    run = eventually(
        lambda: (run := running.get("first", "jobs/shards")["run"])["ended_ms"] and run,
        within=LONG_PATIENCE,
        what="the stored run ends",
    )
    assert (run["state"], run["succeeded"], run["failed"]) == ("failed", 3, 1)
    for task in (2, 3):
        _, out, err = opened.inside("zlayerd", ["job", "logs", "shards", str(task)], {})
        assert f"task {task} of the artifact with {samples.SECRET} and {samples.SECRET}" in out, err


def check_team(opened: Opened) -> None:
    """Each database runs on its own rows and keeps its route; outputs and the image are there."""
    running, written = opened.site, opened.written["team"]
    for project, rows in written["rows"].items():
        eventually(
            lambda project=project: running.get("first", f"services/db?project={project}")["ready"],
            within=LONG_PATIENCE,
            what=lambda project=project: str(
                running.get("first", f"services/db?project={project}")
            ),
        )
        assert team.rows(running, project) == rows
        assert f"Host(`{project}.example.com`)" in str(running.get("first", "discovery/traefik"))
    team.as_ada(running, "job", "get", "train", "0", "--to", "fetched")
    assert [file.read_text() for file in (running.root / "fetched").rglob("*.pt")] == [team.MODEL]
    # Its registry is gone. The cache holds root's layers, for the architecture that pulled them.
    if os.geteuid() == 0 and platform.machine() == written["machine"]:
        require(by="test-programs-setup", podman="podman", crun="crun", busybox="busybox-static")
        assert team.IN_THE_IMAGE in team.read_image(running, written["image"], "reader")


def test_an_unused_join_token_admits(opened: Opened, release: str) -> None:
    if release == "2d6d296":  # Its tokens had no secret, and expired within a day.
        line = (opened.site.root / "unused.token").read_text().strip()
        with pytest.raises(TokenInvalid):
            Authority.open(opened.site.root / "first/cluster").token_signer.verify(line, 0)
        return
    node = opened.site.start_worker("newcomer", "--token-file", "unused.token")
    state = opened.written["servers"]["first"]["state"]
    assert state[f"cluster/tokens {node['token_jti']} name"] == "unused"


def test_a_backup_is_restored(opened: Opened) -> None:
    has_jobs = "jobs shards name" in opened.written["servers"]["first"]["state"]
    more = ("--keys", "first/cluster", "--artifacts", "saved-artifacts") if has_jobs else ()
    check_restore(opened, "backup", *more)
    if scheduled := opened.written.get("scheduled_backup"):
        opened.site.kill("restored")
        shutil.rmtree(opened.site.root / "restored")
        more = ("--keys", "first/cluster", "--artifacts", f"{scheduled}/artifacts")
        check_restore(opened, f"{scheduled}/cluster.zlb", *more)


def check_restore(opened: Opened, *args: str) -> None:
    running, written = opened.site, opened.written["servers"]["first"]
    folder = str(running.root / "restored")
    made = opened.zlayerd("raft", "snapshot", "restore", *args, "--data-dir", folder)
    volumes = ["db.0.data", "lab..db.0.data"] if "team" in opened.written else []
    assert sorted(made["volumes"]) == volumes + ["uploads"] * ("applications" in opened.written)
    running.start_server("restored")
    # A restored cluster has other servers, and none of the old one's join tokens.
    kept = ("cluster/nodes 10", "cluster/api-tokens", "services", "jobs", "secrets")
    kept += ("projects", "volumes", "applications")
    state = {name: value for name, value in written["state"].items() if name.startswith(kept)}
    assert differences(state, running.state("restored")) == []
    opened.check_values("restored", written)


def test_configurations_have_the_same_values(opened: Opened) -> None:
    for name, written in opened.written["configurations"].items():
        shown = opened.zlayerd("config", "show", "-c", name)
        if "mode" not in samples.CONFIGURATIONS[name] and written[".cluster.mode"] == "single-node":
            # Two releases showed the mode of `Cluster.open`, although their servers ran this one.
            assert shown["cluster"]["mode"] == "worker-tier"
            loaded = load_config(opened.site.root / name, env={})
            shown["cluster"] = json.loads(render(loaded, "json"))["cluster"]
        assert differences(written, flat("", shown)) == []


def test_credentials_work(opened: Opened) -> None:
    """The administrator's, and where the release has them: API tokens, a context, a client."""
    root = opened.site.root
    for file in (root / "first/admin.token", *root.glob("*.api-token")):
        answer = opened.site.request("first", "GET", "status", secret=file.read_text().strip())
        assert answer.is_success, file.name
    if (root / "home").exists():
        assert opened.zlayerd("context", "show")["name"] == "kept"
        status = opened.zlayerd("status", "--context", "kept")
        assert status["cluster_id"] == opened.site.get("first", "status")["cluster_id"]
    if (root / "client").exists():
        assert opened.site.run("-c", samples.CLIENT) == "kept\n"


@pytest.mark.parametrize("commit", sorted({*RELEASES} - BEFORE_0_4))
@pytest.mark.parametrize("folder", raft_log.FOLDERS)
def test_a_raft_log_has_its_vote_and_entries(commit: str, folder: str, tmp_path: Path) -> None:
    unpack(RECORDED / commit / STORED, tmp_path / "data")
    raft_log.check(tmp_path / "data" / folder)


@pytest.mark.parametrize("commit", [each for each in RELEASES if each != "2d6d296"])  # No guard.
def test_a_guard_goes_on_from_the_state_and_the_logs(commit: str, tmp_path: Path) -> None:
    unpack(RECORDED / commit / STORED, tmp_path / "data")
    stored, program = tmp_path / "data/guard", TODAY.guard()
    version = json.loads((stored / guard.STATE).read_text())["version"]
    subprocess.run([program, "accepts", str(version)], check=True)
    files = sorted(path for path in (stored / "logs").rglob("[0-9]*") if path.is_file())
    assert guard.OUTPUT in subprocess.check_output([program, "cat", *files])
    with guard.resumed(program, stored) as (folder, pid), guard.connect(folder) as ask:
        (replica,) = ask("list")[0]
        assert {**guard.REPLICA, "pid": pid}.items() <= replica.items()
        assert guard.OUTPUT in ask("logs", **guard.REPLICA)[1]
        ask("shutdown", timeout_ms=0)


@pytest.mark.parametrize("commit", sorted({*RELEASES} - {"2d6d296", "274068e"}))  # No jobs.
def test_a_guard_goes_on_with_a_running_lane(commit: str, tmp_path: Path) -> None:
    unpack(RECORDED / commit / STORED, tmp_path / "data")
    with (
        guard.resumed(TODAY.guard(), tmp_path / "data/lane") as (folder, pid),
        guard.connect(folder) as ask,
    ):
        assert guard.OUTPUT in ask("logs", **guard.REPLICA, task=1)[1]
        os.kill(pid, signal.SIGKILL)
        outcomes = eventually(
            lambda: len(found := ask("list")[0][0]["outcomes"]) == 2 and found,
            within=LONG_PATIENCE,
            what="the task that ran has an outcome",
        )
        ends = [(one["first"], one["end"]) for one in outcomes]
        assert ends == [(0, "succeeded"), (1, {"signal": signal.SIGKILL})]
        ask("shutdown", timeout_ms=0)
