"""Everyday commands work at each step of a rolling upgrade, from either release's command line."""

import contextlib
import itertools
import os
import shlex
import signal
import subprocess
from pathlib import Path

import pytest

from tests.builds import TODAY, Build, last_release, release
from tests.cluster.support.servers import OneServer, Servers
from tests.harness import eventually, placeable
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

APPLICATION = """
name: web
artifact: ./code
exec: [sh, -c, "cat greeting; exec sleep 600"]
env_from_secret: {PASSWORD: password}
ports: {http: auto}
volumes: {data: {}}
update: {healthy_for: 0s}
"""
JOB = "{name: batch, kind: job, count: 2, exec: [sh, -c, 'echo task $TASK_INDEX']}"

#: A day's commands, each with a text that it prints or a file that it makes.
DAY = (
    ("status", ""),
    ("node ls", "w1"),
    ("node inspect w1", "Ready"),
    ("raft peers", "leader"),
    ("kv put colour blue", ""),
    ("kv get colour", "blue"),
    ("secret put password code/greeting", ""),
    ("apply -f web.yaml --wait", "web"),
    ("service ls", "web"),
    ("service ps web", "healthy"),
    ("service logs web", "hello"),
    ("exec web -- printenv PASSWORD", "hello"),
    ("cp web:greeting copied", Path("copied")),
    ("top", "web"),
    ("volume ls", "web.0.data"),
    ("service restart web --wait", ""),
    ("run -- echo hello", "hello"),
    ("run --artifact code --fetch result -- cp greeting result", Path("result")),
    ("job apply -f job.yaml --wait", "batch"),
    ("job logs batch", "task 1"),
    ("job ls", "batch"),
    ("queue", ""),
    ("usage", ""),
    ("events", "w1"),
    ("job rm batch --yes --wait", ""),
    ("service rm web --yes --wait", ""),
    ("volume rm web.0.data --yes", ""),
    ("secret rm password", ""),
)


def failure_of(build: Build, line: str, expected: str | Path, home: Path) -> str:
    """Runs a command; returns what is wrong with its result, if anything."""
    done = subprocess.run(
        [*build.zlayerd, *shlex.split(line)],
        cwd=home,
        env=os.environ | {"XDG_CONFIG_HOME": str(home), "NO_COLOR": "1"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=LONG_PATIENCE,
    )
    if isinstance(expected, Path):
        is_right = (home / expected).is_file() and (home / expected).read_text() == "hello\n"
    else:
        is_right = expected in done.stdout + done.stderr
    if done.returncode == 0 and is_right:
        return ""
    return f"{home.name}: `{line}` exits with {done.returncode}: {done.stdout}{done.stderr}"


def test_every_pair_of_releases_at_every_step(tmp_path: Path):
    builds = {"old": release(last_release()), "new": TODAY}
    failures: list[str] = []

    def work(step: str, leader: OneServer, **servers: OneServer) -> None:
        for (name, server), client in itertools.product(servers.items(), builds):
            home = tmp_path / f"{step},{client}-client,{name}"
            (home / "code").mkdir(parents=True)
            (home / "code" / "greeting").write_text("hello\n")
            (home / "web.yaml").write_text(APPLICATION)
            (home / "job.yaml").write_text(JOB)
            # The other release's command line saves the context.
            context = f"context add here {server.url} --token-file {server.admin_token} --use"
            assert not failure_of(builds["new" if client == "old" else "old"], context, "", home)
            for line, expected in DAY:
                # The last release's election timeout is short, so a stall can spoil any command.
                # What two releases disagree on fails every time.
                for _ in range(3):
                    settle(leader)
                    if not (failure := failure_of(builds[client], line, expected, home)):
                        break
                else:
                    failures.append(failure)

    def upgrade(server: OneServer) -> None:
        assert server.process.terminate() == 0
        running.restart(server)

    def worker_of(server: OneServer) -> dict:
        nodes = server.client.get("/api/v1/cluster/nodes").json().get("items", [])
        return next((one for one in nodes if placeable([one]) and one["connected"]), {})

    def settle(leader: OneServer, former: object = None) -> None:
        running.lead(leader)
        eventually(
            lambda: worker_of(leader).get("incarnation", former) != former,
            within=PATIENCE,
            what="the worker is connected",
        )

    with contextlib.closing(Servers(tmp_path, heartbeat_grace=60)) as running:
        running.form(builds["old"].zlayerd, level=0)
        first, second, third = running.all
        made = running.leader().client.post("/api/v1/cluster/tokens", json={"uses": 1})
        token = running.token_file(made.raise_for_status().json()["token"])
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        worker = running.start_worker("w1", token, program=builds["old"].zlayerd, more=ports)

        upgrade(first)
        work("one-server", third, old_leader=third, new_follower=first)

        upgrade(second)
        work("two-servers", second, new_leader=second, old_follower=third)

        upgrade(third)
        running.wait_settled()
        work("all-servers", second, new_follower=third)

        former = eventually(lambda: worker_of(second), within=PATIENCE, what="w1")["incarnation"]
        worker.signal(signal.SIGUSR2)
        assert worker.wait(PATIENCE) == 0
        running.start_worker("w1", None, more=ports)
        settle(second, former)
        work("all-machines", second, new_follower=third)
    assert not failures, "\n".join(failures)
