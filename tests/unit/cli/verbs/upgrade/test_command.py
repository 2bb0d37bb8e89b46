"""The plan of `zlayerd upgrade`, and what it does after each failure."""

import re
import time
import zipfile
from pathlib import Path

import pytest

from tests.unit.cli.running import Done
from tests.unit.cli.verbs.upgrade.conftest import Upgrade
from tests.unit.cli.verbs.upgrade.fakes import NEW, OLD, FakeFleet, Host, make_wheel
from zlayer_native.errors import ZLayerError


def steps(done: Done) -> str:
    return " ".join(f"{row[0]}:{row[2]}" for row in done.rows if row[0].isdigit())


def test_a_dry_run_shows_the_plan_and_changes_nothing(upgrade: Upgrade, fleet: FakeFleet):
    assert steps(upgrade(NEW, "--dry-run", "--batch", 2)) == "1:s3 2:s2 3:s1 4:w1 5:w2 5:w3 6:w4"
    assert fleet.changes == []


def test_backup_and_hold_precede_followers_leader_and_workers(upgrade: Upgrade, fleet: FakeFleet):
    fleet.alarms = ["service web is down"]
    done = upgrade(NEW)
    assert ", ".join(fleet.changes[:11]) == (
        "backup, hold, install s3, restart s3, install s2, restart s2,"
        " install s1, transfer, restart s1, install w1, restart w1"
    )
    assert (fleet.versions(), fleet.level) == ({NEW}, 9)
    assert "[7/7] worker w4 (w4.test): runs 0.7.0" in done.out
    assert "warning: the cluster has an alarm: service web is down" in done.err
    assert "`zlayerd upgrade --finish`" in done.err
    fleet.hosts["s1"].is_reachable = False
    assert "can't be checked: ssh failed" in upgrade(NEW).err
    assert fleet.changes == []


def test_going_back_begins_with_the_workers_until_finish(upgrade: Upgrade, fleet: FakeFleet):
    upgrade(NEW)
    upgrade("--finish", "--dry-run")
    upgrade(OLD)
    assert "".join(name[0] for name in fleet.restarted()) == "wwwwsss"
    assert fleet.versions() == {OLD}
    upgrade(NEW)
    assert "at feature level 10" in upgrade("--finish").out
    fleet.is_held = True
    assert "can't go back to 0.6.0" in upgrade(OLD, code=1).err
    assert fleet.changes == []


@pytest.mark.parametrize("version", [OLD, NEW])
@pytest.mark.parametrize("changes", range(1, 13))
def test_an_interrupted_run_resumes_or_goes_back(
    upgrade: Upgrade, fleet: FakeFleet, changes: int, version: str
):
    def interrupt(_: str) -> None:
        if len(fleet.changes) == changes:
            fleet.after_change = lambda _: None
            raise ZLayerError("interrupted")

    fleet.after_change = interrupt
    upgrade(NEW, "--batch", 1, code=1)
    finished = {
        name for name, host in fleet.hosts.items() if host.installed == host.running == version
    }
    upgrade(version)
    assert (fleet.versions(), fleet.level) == ({version}, 9)
    assert not finished & set(fleet.restarted())


@pytest.mark.parametrize("version", [OLD, NEW])
@pytest.mark.parametrize("step", ["install", "restart", "connect"])
@pytest.mark.parametrize(("name", "following"), [("s3", "s2"), ("s1", "w1"), ("w1", "w2")])
def test_a_failure_stops_every_run_until_it_is_fixed(
    upgrade: Upgrade, fleet: FakeFleet, name: str, following: str, step: str, version: str
):
    fleet.hosts[name].failing = step
    for _ in range(2):
        done = upgrade(NEW, code=1)
        assert f"  {name} | the cause" in done.err
        assert "again to resume" in done.err
        assert fleet.hosts[following].installed == OLD
    fleet.hosts[name].failing = ""
    upgrade(version)
    assert (fleet.versions(), fleet.hosts[name].is_up) == ({version}, True)


@pytest.mark.parametrize(
    ("name", "fault", "code", "message"),
    [
        ("s1", {"is_reachable": False}, 1, "server s1 (s1.test): ssh failed"),
        ("s1", {"failing": "check"}, 1, "s1 | the cause"),
        ("w4", {"failing": "check"}, 1, "w4 | the cause"),
        ("s1", {"is_up": False}, 6, "no leader"),
        ("s3", {"is_up": False}, 8, "quorum: server s3 (s3.test) does not answer"),
        ("s3", {"lag": 5000}, 8, "5000 log entries behind"),
    ],
)
def test_a_failed_check_changes_nothing(
    upgrade: Upgrade, fleet: FakeFleet, name, fault, code, message
):
    vars(fleet.hosts[name]).update(fault)
    assert message in upgrade(NEW, code=code).err
    assert fleet.changes == []


@pytest.mark.parametrize("name", ["s2", "s3", "w4"])
def test_a_daemon_of_an_older_release_is_refused(upgrade: Upgrade, fleet: FakeFleet, name: str):
    fleet.hosts[name].running = "0.5.0"
    fleet.locks_acquire = None
    error = upgrade(NEW, code=1).err
    assert "runs 0.5.0" in error
    assert "older-releases.md" in error
    assert fleet.changes == []


def test_a_level_that_is_held_below_that_of_the_last_release_is_refused(
    upgrade: Upgrade, fleet: FakeFleet
):
    fleet.level, fleet.is_held = 8, True
    error = upgrade(NEW, code=1).err
    assert "at level 8" in error
    assert "`zlayerd upgrade --finish`" in error
    assert fleet.changes == []
    upgrade("--finish")
    upgrade(NEW)
    assert fleet.versions() == {NEW}


def test_every_machine_that_lacks_the_python_is_named_first(upgrade: Upgrade, fleet: FakeFleet):
    for name in ("s1", "w2", "w4"):
        fleet.hosts[name].has_new_python = False
    error = upgrade(NEW, code=1).err
    assert re.findall(r"(\w+) \S+: python3.15 is not installed", error) == ["s1", "w2", "w4"]
    assert fleet.changes == []


def test_the_quorum_is_checked_again_before_each_restart(upgrade: Upgrade, fleet: FakeFleet):
    fleet.after_change = lambda change: setattr(fleet.hosts["s3"], "is_up", change != "install s2")
    assert "restarting server s2 (s2.test) would lose the quorum" in upgrade(NEW, code=8).err
    assert fleet.restarted() == ["s3"]
    assert "not complete" in upgrade("--finish", code=1).err
    assert fleet.is_held


@pytest.mark.parametrize("fleet", [2], indirect=True)
def test_two_servers_are_refused(upgrade: Upgrade, fleet: FakeFleet):
    assert "add a third" in upgrade(NEW, code=8).err
    assert fleet.changes == []


@pytest.mark.parametrize("fleet", [1], indirect=True)
def test_a_single_server_gets_a_warning_and_manual_steps_if_it_fails(
    upgrade: Upgrade, fleet: FakeFleet
):
    assert "there will be a gap" in upgrade(NEW).err
    assert fleet.versions() == {NEW}
    fleet.hosts["s1"].failing = "restart"
    assert "systemctl restart zlayerd" in upgrade(OLD, code=1).err


@pytest.mark.parametrize("fleet", [5], indirect=True)
@pytest.mark.parametrize(
    ("moment", "code", "restarts"),
    [("install s4", 8, 1), ("restart s4", 1, 2), ("restart w4", 1, 9)],
)
def test_a_server_that_fails_after_its_upgrade_stops_the_run(
    upgrade: Upgrade, fleet: FakeFleet, moment: str, code: int, restarts: int
):
    fleet.after_change = lambda _: setattr(fleet.hosts["s3"], "is_up", moment not in fleet.changes)
    assert "does not answer" in upgrade(NEW, code=code).err
    assert len(fleet.restarted()) == restarts


def test_a_worker_that_joins_meanwhile_is_not_taken_for_upgraded(
    upgrade: Upgrade, fleet: FakeFleet
):
    fleet.after_change = lambda change: change == "hold" and fleet.workers.append(Host(1005, "w5"))
    assert "not complete: worker w5 (w5.test) runs 0.6.0" in upgrade(NEW, code=1).err


def test_an_abandoned_downgrade_leaves_no_old_wheel_behind(upgrade: Upgrade, fleet: FakeFleet):
    upgrade(NEW)
    fleet.hosts["w1"].installed = OLD
    upgrade(NEW)
    assert fleet.versions() == {NEW}


def test_if_the_first_worker_is_skipped_the_next_is_alone(upgrade: Upgrade, fleet: FakeFleet):
    def cut_off_w1(change: str) -> None:
        fleet.hosts["w1"].is_reachable = False
        if change == "install w2":
            time.sleep(0.05)  # Lets the rest of a batch begin.

    fleet.after_change, fleet.hosts["w2"].failing = cut_off_w1, "connect"
    upgrade(NEW, code=1)
    assert fleet.restarted()[3:] == ["w2"]


def test_unavailable_workers_are_listed_and_can_follow_later(upgrade: Upgrade, fleet: FakeFleet):
    off, stopped, lost_midway, _ = fleet.workers
    off.is_reachable, stopped.is_stopped = False, True
    fleet.after_change = lambda _: setattr(lost_midway, "is_reachable", False)
    done = upgrade(NEW, code=3)
    assert "except for 3 skipped workers" in done.out
    assert "skipped worker w2 (w2.test): the daemon is stopped" in done.err
    assert fleet.restarted()[3:] == ["w4"]
    assert "w1 (w1.test) still runs 0.6.0" in upgrade("--finish").err
    off.is_reachable = True
    upgrade(NEW, code=3)
    assert fleet.changes == ["install w1", "restart w1"]


def test_a_worker_that_was_broken_before_holds_up_no_other(upgrade: Upgrade, fleet: FakeFleet):
    vars(fleet.hosts["w1"]).update(is_up=False, failing="connect")
    upgrade(NEW, "--batch", 1, code=1)
    assert fleet.restarted()[3:] == ["w2", "w3", "w4", "w1"]


def test_replicas_that_must_restart_do_so_one_node_at_a_time(upgrade: Upgrade, fleet: FakeFleet):
    def break_service(change: str) -> None:
        if change == "restart w2 and replicas":
            for replica in fleet.services["db"].replicas:
                replica.state = "failed"

    upgrade(NEW)
    for worker in fleet.workers:
        worker.keeps_replicas = False
    fleet.after_change = break_service
    done = upgrade(OLD, code=1)
    assert steps(done).startswith("1:w1 2:w2 3:w3 4:w4")
    assert "warning: the replicas of worker w1 (w1.test) will restart" in done.err
    assert "service db is down" in done.err
    assert fleet.restarted() == ["w1", "w2"]


def test_a_damaged_backup_is_deleted_and_nothing_changes(upgrade: Upgrade, fleet: FakeFleet):
    fleet.download = lambda _, file: file.write_text("half")
    assert "the backup has failed" in upgrade(NEW, code=1).err
    assert (fleet.changes, [*Path().glob("*.zlb")]) == ([], [])


def test_bad_input_is_named(upgrade: Upgrade, fleet: FakeFleet, tmp_path: Path):
    truncated, flipped, client, huge = (make_wheel(tmp_path, f"0.6.{n}") for n in range(4))
    truncated.write_bytes(truncated.read_bytes()[:50])
    flipped.write_bytes(flipped.read_bytes().replace(b"the guard", b"THE GUARD"))
    zipfile.ZipFile(client, "w").close()
    with huge.open("wb") as file:
        file.truncate(1 << 30)
    for words, code, message in [
        (["missing.whl"], 1, "missing.whl: no such file"),
        ([__file__], 1, "not a wheel of zlayer-native"),
        ([truncated], 1, "is damaged"),
        ([flipped], 1, "wrong checksum"),
        ([client], 1, "only the client"),
        ([huge], 1, "at most 512 MiB"),
        ([make_wheel(tmp_path, "0.5.0")], 1, "use the `zlayerd` of 0.6.0"),
        ([NEW, "--backup-dir", "nowhere"], 1, "nowhere: no such directory"),
        ([], 2, "name a wheel"),
        ([NEW, "--finish"], 2, "separate step"),
        ([NEW, "--wait", "0"], 2, "1s to 24h"),
        ([NEW, "--watch", "25h"], 2, "at most 24h"),
    ]:
        assert message in upgrade(*words, code=code).err
        assert fleet.changes == []
