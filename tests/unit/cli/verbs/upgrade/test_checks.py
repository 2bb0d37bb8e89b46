"""`zlayerd upgrade` stops when the wheel does damage, and only then."""

import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.unit.cli.verbs.upgrade.conftest import Upgrade
from tests.unit.cli.verbs.upgrade.fakes import NEW, OLD, FakeFleet, Replica, Service, make_wheel
from zlayer_native.errors import ApiError


def after(fleet: FakeFleet, moment: str, action: Callable[[], object]) -> None:
    fleet.after_change = lambda change: change == moment and action()


def alter(fleet: FakeFleet, moment: str, target: object, **fields: object) -> None:
    after(fleet, moment, lambda: vars(target).update(fields))


@pytest.mark.parametrize(("names", "reached"), [("s1 s2 s3", 1), ("w1 w2 w3 w4", 4)])
def test_a_crash_between_two_looks_stops_every_run_and_the_hint_goes_back(
    upgrade: Upgrade, fleet: FakeFleet, tmp_path: Path, names: str, reached: int
):
    old = make_wheel(tmp_path, OLD)
    for name in names.split():
        fleet.hosts[name].crashes_after = 20
    error = upgrade(NEW, "--command", "ssh admin@{host} sudo python3", code=1).err
    *_, last = restarted = fleet.restarted()
    assert len(restarted) == reached
    assert f"{last} ({last}.test): has restarted by itself once" in error
    assert f"{last} ({last}.test): has restarted by itself" in upgrade(NEW, code=1).err
    assert fleet.restarted() == []

    (way_back,) = re.findall(r"to go back, run `zlayerd upgrade (.+)`", error)
    assert shlex.split(way_back) == [str(old), "--command", "ssh admin@{host} sudo python3"]
    upgrade(*shlex.split(way_back))
    assert fleet.versions() == {OLD}


def test_a_later_crash_is_counted_before_the_next_step(upgrade: Upgrade, fleet: FakeFleet):
    fleet.hosts["s3"].crashes_after = 5
    assert "s3 (s3.test): has restarted by itself" in upgrade(NEW, "--watch", 0, code=1).err
    assert fleet.restarted() == ["s3", "s2"]


def test_a_daemon_that_crashes_during_the_installation_is_restarted_again(
    upgrade: Upgrade, fleet: FakeFleet
):
    alter(fleet, "install w1", fleet.hosts["w1"], running=NEW)
    upgrade(NEW)
    assert "w1" in fleet.restarted()


def test_the_watch_does_not_count_towards_the_wait(upgrade: Upgrade, fleet: FakeFleet):
    upgrade(NEW, "--watch", "10m", "--wait", "5s")
    assert 20 * 60 < fleet.seconds < 21 * 60


def test_a_worker_that_starts_no_process_stops_every_run(upgrade: Upgrade, fleet: FakeFleet):
    for worker in fleet.workers:
        worker.can_start_replicas = False
    fleet.hosts["w1"].is_cordoned = True
    for _ in range(2):
        error = upgrade(NEW, code=1).err
        assert "worker w2 (w2.test): can't start a process: exit code 1" in error
        assert "get the previous wheel and run" in error
        assert [host.name for host in fleet.workers if host.installed == NEW] == ["w2"]
        assert [*fleet.services] == ["db"]
    upgrade(OLD)


def test_a_trial_that_the_cluster_does_not_place_blocks_nothing(upgrade: Upgrade, fleet: FakeFleet):
    fleet.has_room = False
    fleet.services["zlayerd-upgrade-trial-0123abcd"] = Service([])
    assert "can't check that worker w1 (w1.test) starts processes: over the" in upgrade(NEW).err
    assert (fleet.tried, [*fleet.services]) == (["w1", "w2", "w3"], ["db"])


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ({"restarts": 2}, "db.1001 has restarted 2 times"),
        ({"state": "unhealthy"}, "is now degraded: 1 of 2 ready"),
        ({"state": "starting"}, "is now degraded: 1 of 2 ready"),
    ],
)
def test_a_service_that_gets_worse_on_an_upgraded_worker_stops_the_run(
    upgrade: Upgrade, fleet: FakeFleet, fault: dict[str, object], message: str
):
    alter(fleet, "restart w1", fleet.services["db"].replicas[0], **fault)
    error = upgrade(NEW, code=1).err
    assert f"error: worker w1 (w1.test): service db was healthy, but {message}" in error
    assert fleet.restarted()[3:] == ["w1"]


def test_a_second_run_does_not_take_the_last_replica_but_going_back_works(
    upgrade: Upgrade, fleet: FakeFleet
):
    alter(fleet, "restart w1", fleet.services["db"].replicas[0], state="failed")
    upgrade(NEW, code=1)
    assert "w1 (w1.test): service db fails there" in upgrade(NEW, code=1).err
    assert fleet.restarted() == []
    upgrade(OLD)


def test_damage_by_the_last_batch_is_no_success(upgrade: Upgrade, fleet: FakeFleet):
    fleet.services["lab..web"] = Service([replica := Replica(fleet.hosts["w4"], 7)])
    fleet.services["web"] = fleet.services["lab..web"]  # The fake ignores the project of a read.
    alter(fleet, "restart w4", replica, restarts=1)
    assert "w4 (w4.test): service lab/web was healthy" in upgrade(NEW, code=1).err


@pytest.mark.parametrize(("cause", "code"), [("failed", 1), ("node_unsuited", 1), ("drain", 0)])
def test_a_replica_that_ends_counts_unless_it_was_asked_to(
    upgrade: Upgrade, fleet: FakeFleet, cause: str, code: int
):
    db = fleet.services["db"]
    former = [{"fence": 1001, "stop_cause": cause}]
    alter(fleet, "restart w1", db, replicas=db.replicas[1:], former=former)
    upgrade(NEW, code=code)


@pytest.mark.parametrize("moment", ["hold", "restart w1"])
@pytest.mark.parametrize("change", [{"version": 2}, {"phase": "rolling"}])
def test_a_service_that_its_owner_breaks_blocks_nothing(
    upgrade: Upgrade, fleet: FakeFleet, moment: str, change: dict[str, object]
):
    broken = [Replica(host, host.id + 10, "failed", restarts=3) for host in fleet.workers]
    alter(fleet, moment, fleet.services["db"], replicas=broken, **change)
    upgrade(NEW)


def test_services_that_were_failing_or_fail_elsewhere_block_nothing(
    upgrade: Upgrade, fleet: FakeFleet
):
    down, flapping = (Replica(fleet.hosts["w1"], fence, restarts=1) for fence in (1, 2))
    down.state = "failed"
    fleet.services |= {"down": Service([down]), "flapping": Service([flapping])}

    def go_on_failing(change: str) -> None:
        down.restarts = flapping.restarts = len(fleet.changes)
        if "restart w1" in fleet.changes:
            elsewhere = fleet.services["db"].replicas[1]
            elsewhere.state, elsewhere.restarts = "failed", len(fleet.changes)

    fleet.after_change = go_on_failing
    upgrade(NEW, "--batch", 1)


def test_a_server_is_blamed_for_a_service_that_fails_right_after_its_upgrade(
    upgrade: Upgrade, fleet: FakeFleet
):
    alter(fleet, "restart s3", fleet.services["db"].replicas[0], state="unhealthy")
    assert "server s3 (s3.test): service db was healthy" in upgrade(NEW, code=1).err
    assert fleet.restarted() == ["s3"]


def test_a_new_leader_that_loses_all_workers_stops_the_run(upgrade: Upgrade, fleet: FakeFleet):
    def follow_leader(_: str) -> None:
        for worker in fleet.workers:
            worker.is_up = fleet.leader.running == OLD

    fleet.after_change = follow_leader
    assert "server s2 (s2.test): no worker is connected" in upgrade(NEW, code=1).err
    assert fleet.restarted() == ["s3", "s2"]
    upgrade(OLD)
    assert fleet.versions() == {OLD}


def test_going_back_does_not_need_a_backup_from_the_faulty_version(
    upgrade: Upgrade, fleet: FakeFleet
):
    def fail(*_: object) -> None:
        raise ApiError("internal error", status=500)

    upgrade(NEW)
    fleet.download = fail
    assert "going back without a new backup: internal error" in upgrade(OLD).err
    assert fleet.versions() == {OLD}


def test_skipped_workers_are_named_before_the_first_change(upgrade: Upgrade, fleet: FakeFleet):
    fleet.hosts["w3"].is_reachable = False
    done = upgrade(NEW, code=1, answer="n")
    assert "warning: worker w3 (w3.test) will be skipped: ssh failed" in done.err
    assert fleet.changes == []


@pytest.mark.parametrize("words", [[NEW], ["--finish"]])
def test_a_second_upgrade_is_refused_until_the_claim_of_the_first_expires(
    upgrade: Upgrade, fleet: FakeFleet, words: list[str]
):
    fleet.lock_holder = "desk:7"
    assert "another upgrade is running, as process desk:7" in upgrade(*words, "--dry-run").err
    assert "another upgrade is running, as process desk:7" in upgrade(*words, code=1).err
    assert fleet.changes == []
    fleet.lock_expires_at = fleet.seconds + 30
    upgrade(*words)
    assert fleet.lock_holder == ""


@pytest.mark.parametrize(("holder", "code", "restarts"), [("", 0, 7), ("desk:7", 1, 1)])
def test_a_lapsed_claim_is_taken_again_before_the_next_restart(
    upgrade: Upgrade, fleet: FakeFleet, holder: str, code: int, restarts: int
):
    alter(fleet, "install s2", fleet, lock_holder=holder)
    upgrade(NEW, code=code)
    assert len(fleet.restarted()) == restarts


def test_finish_names_what_is_wrong_and_needs_a_confirmation(upgrade: Upgrade, fleet: FakeFleet):
    def joined(name: str) -> dict[str, object]:
        return {"kind": "joined", "node_id": fleet.hosts[name].id, "at_ms": fleet.seconds * 1000}

    upgrade(NEW)
    assert "warning" not in upgrade("--finish", "--dry-run").err
    fleet.services["db"].replicas[0].state = "failed"
    fleet.hosts["s2"].crashes_after = fleet.hosts["w2"].crashes_after = 20
    fleet.events = [joined("w3"), *[joined("w1")] * 3]
    error = upgrade("--finish", answer="n", code=1).err
    assert re.findall("warning: (.*)", error) == [
        "service db is degraded: 1 of 2 ready",
        "server s2 (s2.test) has just restarted",
        "worker w1 (w1.test) keeps restarting: 3 starts within 30 minutes",
        "worker w2 (w2.test) has just restarted",
    ]
    assert fleet.is_held
    assert "pass --yes" in upgrade("--finish", code=1).err
    assert fleet.is_held
    assert "service db is degraded" in upgrade("--finish", "--yes").err
    assert not fleet.is_held


def test_broken_paths_and_refused_declarations_are_listed_before_any_change(
    upgrade: Upgrade, fleet: FakeFleet
):
    env = {"DB_PASSWORD": "k3Jx9-made-up"}
    fleet.services["db"].keys = {"volumes": {"data": {"host": "/srv/db"}}, "env": env}
    path, refusal = re.findall("warning: (.*)", upgrade(NEW, answer="n", code=1).err)
    assert path == "on worker w1 (w1.test) and 3 more, service db loses /srv/db"
    assert refusal.startswith("service db keeps running, but its next apply is refused: env.DB_")
    assert env["DB_PASSWORD"] not in refusal
    assert fleet.changes == []
    upgrade(NEW)
    assert re.search("service db runs as uid 7 .* use /srv/db", upgrade("--finish").err)
