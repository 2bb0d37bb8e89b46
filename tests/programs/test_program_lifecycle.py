"""Each program through start, update, drain, a killed daemon and removal, with clients at work."""

import contextlib
import json
import os
from collections.abc import Callable

import psutil
import pytest

from tests.programs.fleet import Fleet, Follower, Replica, Service
from tests.programs.programs import CeleryWorker, Gunicorn, Nginx, Postgres, Program, RedisServer
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]


class Life:
    """The steps that a program goes through; `replicas` are those that serve after each."""

    def __init__(self, program: Program, service: Service, follower: Follower) -> None:
        self.program, self.service, self.follower = program, service, follower
        self.fleet = program.fleet
        self.zlayerd = program.fleet.cluster.cli
        self.replicas: list[Replica] = []
        self.is_removed = False

    def has_said(self, replica: Replica, text: str) -> bool:
        if self.is_removed:  # `service logs` knows no removed service.
            return text.encode() in self.fleet.stored_log(replica)
        *whole, _ = self.follower.output.read_text().split("\n")
        lines = (json.loads(line) for line in whole)
        return any(line["fence"] == replica["fence"] and text in line["text"] for line in lines)

    def wait_said(self, replica: Replica, text: str) -> None:
        self.service.wait(lambda: self.has_said(replica, text), f"{replica} says {text!r}")

    def check(self, version: int, *, apart_from: str = "") -> None:
        self.replicas = self.service.settled(version, apart_from=apart_from)
        for replica in self.replicas:
            self.wait_said(replica, self.program.check(replica))

    def end(self, replicas: list[Replica], cause: Callable[[], object]) -> None:
        """Has replicas ended while they work; the work goes on only after their stop signal."""
        with contextlib.ExitStack() as everything:
            busy = []
            for replica in replicas:
                work = everything.enter_context(contextlib.ExitStack())
                work.enter_context(self.program.busy(replica))
                busy.append((replica, work))
            cause()
            while busy:
                replica, work = stopping = self.service.wait(
                    lambda: next(
                        (one for one in busy if self.has_said(one[0], self.program.stopping)), None
                    ),
                    f"a replica says {self.program.stopping!r}",
                )
                work.close()
                self.wait_said(replica, self.program.stopped)
                busy.remove(stopping)

    def start(self) -> None:
        self.check(1)
        if self.program.user is not None:
            users = set()
            for process in self.fleet.processes():
                with contextlib.suppress(psutil.NoSuchProcess):
                    if process.name() == self.program.name:
                        users.add(process.username())
            assert users == {self.program.user}

    def update(self) -> None:
        self.end(self.replicas, lambda: self.service.apply(RELEASE="2"))
        self.check(2)

    def drain(self) -> None:
        node = self.replicas[0]["node_name"]
        there = [replica for replica in self.replicas if replica["node_name"] == node]
        options = ["--move-volumes"] if self.program.has_volume else []
        self.end(there, lambda: self.zlayerd("node", "drain", node, "--detach", *options))
        self.zlayerd("node", "drain", node)
        self.check(2, apart_from=node)

    def kill_the_daemon(self) -> None:
        replica, fences = self.replicas[0], {one["fence"] for one in self.replicas}
        with self.program.busy(replica), self.fleet.daemon_killed(replica["node_name"]):
            written_meanwhile = self.program.check(replica)
        self.wait_said(replica, written_meanwhile)
        self.check(2)
        assert {one["fence"] for one in self.replicas} == fences
        assert not self.has_said(replica, self.program.stopping)

    def remove(self) -> None:
        before, self.is_removed = self.fleet.processes(), True
        self.end(self.replicas, lambda: self.zlayerd("service", "rm", self.program.name, "--yes"))
        self.service.wait_removed()
        assert [process for process in before if process.is_running()] == []
        assert self.fleet.processes() == []


def live(fleet: Fleet, kind: type[Program], **keys: object) -> None:
    require(**kind.commands, by="test-programs-setup")
    if kind.user is not None and os.geteuid() != 0:
        pytest.skip(f"only root can run a replica as {kind.user}")
    with contextlib.ExitStack() as cleanup:
        program = kind(fleet, cleanup)
        service = Service(fleet, kind.name, **keys)
        service.apply(wait=True, **kind.env)
        with service.following("--output", "json") as follower:
            life = Life(program, service, follower)
            life.start()
            life.update()
            life.drain()
            life.kill_the_daemon()
            life.remove()


def test_nginx_runs_as_another_user_and_finishes_its_downloads(fleet: Fleet):
    live(fleet, Nginx)


@pytest.mark.slow
def test_redis_keeps_its_data(fleet: Fleet):
    live(fleet, RedisServer)


def test_postgres_shuts_down_cleanly_and_keeps_what_was_committed(fleet: Fleet):
    live(fleet, Postgres)


def test_gunicorn_behind_a_start_script_finishes_its_requests(fleet: Fleet):
    live(fleet, Gunicorn)


@pytest.mark.slow
def test_celery_finishes_its_task(fleet: Fleet):
    live(fleet, CeleryWorker)


def test_celery_behind_a_start_script_finishes_its_task(fleet: Fleet):
    """The processes of its pool would give their tasks up if they got the stop signal too."""
    words = Service(fleet, "celery").declared["exec"]
    live(fleet, CeleryWorker, exec=["sh", "-c", '"$@"; echo ended', "start", *words])
