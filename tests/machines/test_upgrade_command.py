"""`zlayerd upgrade` takes machines from the last release and back, under a database's writes."""

import contextlib
import re
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.machines.defects import failed_checks
from tests.machines.disks import new_wheel, old_wheel
from tests.machines.fleet import Fleet
from tests.machines.lan import lan
from tests.machines.operating import Operator, set_up_server, set_up_worker
from tests.machines.upgrading import SYSTEM, Upgrader, patched_wheel, restarted, running
from tests.machines.workload import GENTLY, Workload

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

#: Makes the check of a wheel find a guard that accepts no state.
OLDER_GUARD = """
import sys
if sys.argv[0].endswith("probe.py"):
    os.environ[VARIABLE] = "/bin/false"
"""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    released = old_wheel()  # Building a release needs the host's network.
    with lan(tmp_path) as network:
        yield Fleet(network, wheel=released, system=SYSTEM)


@pytest.fixture
def upgrader(fleet: Fleet, tmp_path: Path) -> Upgrader:
    return Upgrader(fleet.operator, fleet.lan.machines.values(), tmp_path)


@contextlib.contextmanager
def quorum_holds(fleet: Fleet) -> Iterator[None]:
    """Checks in the machines' socket tables that two servers listen for Raft at all times."""
    ended = threading.Event()

    def watch() -> None:
        while not ended.wait(0.2):
            down = []
            for server in fleet.servers:
                with server.loopback(3671) as port:
                    tables = [Path("/proc/thread-self/net", name) for name in ("tcp", "tcp6")]
                    sockets = "".join(table.read_text() for table in tables)
                if not re.search(rf":{port:04X} 0+:0000 0A", sockets):
                    down.append(server.name)
            assert len(down) <= 1, down

    with ThreadPoolExecutor(1) as pool:
        watcher = pool.submit(watch)
        try:
            yield
        finally:
            ended.set()
        watcher.result()


@contextlib.contextmanager
def replicas_keep_running(workload: Workload) -> Iterator[None]:
    before = workload.database_start(), workload.task_log()
    yield
    assert (workload.database_start(), workload.task_log()) == before


def feature_level(operator: Operator) -> tuple[int, bool]:
    levels = operator.get("/raft/feature-level")
    return levels["level"], levels["held"]


def test_an_upgrade_going_back_and_the_upgrade_again(fleet: Fleet, upgrader: Upgrader):
    old, new, machines = old_wheel(), new_wheel(), fleet.lan.machines
    level, _ = feature_level(fleet.operator)
    with fleet.changing(*machines.values()), quorum_holds(fleet):
        with replicas_keep_running(fleet.workload):
            assert restarted(upgrader.run(new))[3:] == ["w1", "w2"]
        assert running(fleet, new) == set(machines)
        assert feature_level(fleet.operator) == (level, True)
        (backup,) = upgrader.folder.glob("*.zlb")
        fleet.operator.shown("raft", "snapshot", "inspect", str(backup))

        config = machines["s3"].sh("cat /etc/zlayer/server.yaml")
        machines["s3"].write("/etc/zlayer/server.yaml", config + "from_the_future: 1\n")
        assert re.search(r"s3 \| .*from_the_future", upgrader.run(old, code=1))
        assert running(fleet, new) == set(machines)
        machines["s3"].write("/etc/zlayer/server.yaml", config)

        started = fleet.workload.database_start()
        output = upgrader.run(old)
        assert restarted(output)[:2] == ["w1", "w2"]
        assert running(fleet, old) == set(machines)
        fleet.workload.wait_running()
        was_warned = "warning: the replicas of worker w1" in output
        assert (fleet.workload.database_start() != started) == was_warned

        with replicas_keep_running(fleet.workload):
            upgrader.run(new)
            upgrader.run("--finish")
            assert feature_level(fleet.operator) == (level + 1, False)
            assert "can't go back" in upgrader.run(old, code=1)
        assert running(fleet, new) == set(machines)


def test_a_broken_wheel_a_killed_command_and_a_worker_that_is_off(fleet: Fleet, upgrader: Upgrader):
    old, new, machines = old_wheel(), new_wheel(), fleet.lan.machines
    crash = "raise SystemExit('this build is broken')\n"
    broken = patched_wheel(new, upgrader.folder / "broken", "node/daemon/server_process.py", crash)

    def pip_is_installing(line: str) -> bool:
        if match := re.match(r"\[2/4\] server \S+ \((.+)\)", line):
            (server,) = (server for server in fleet.servers if server.address == match[1])
            server.sh("until pgrep -f 'force-[r]einstall'; do sleep 0.2; done")
        return bool(match)

    with (
        replicas_keep_running(fleet.workload),
        fleet.changing(*machines.values()),
        quorum_holds(fleet),
    ):
        output = upgrader.run(broken, code=1)
        (first,) = restarted(output)
        assert f"{first} | this build is broken" in output
        fleet.workload.wait_for_writes()
        assert restarted(upgrader.run(old)) == [first]
        assert running(fleet, old) == set(machines)
        fleet.wait_status(0)

        machines["w2"].cut_power()
        (done,) = restarted(upgrader.run(new, code=-signal.SIGKILL, kill_if=pip_is_installing))
        assert "not complete" in upgrader.run("--finish", code=1)
        output = upgrader.run(new, code=3)
        assert done not in restarted(output)
        assert "skipped worker w2" in output
        assert running(fleet, new) == set(machines) - {"w2"}

        machines["w2"].boot()
        fleet.operator.wait_ready("w2")
        assert restarted(upgrader.run(new)) == ["w2"]
        assert running(fleet, new) == set(machines)


def test_a_single_node_is_upgraded_after_a_warning(tmp_path: Path):
    old, new = old_wheel(), new_wheel()
    with lan(tmp_path) as network:
        machine = network.add("only", SYSTEM, old)
        machine.sh("zlayerd setup server --single-node")
        operator = Operator(machine)
        workload, upgrader = Workload(machine, operator), Upgrader(operator, [machine], tmp_path)
        workload.start()
        level, _ = feature_level(operator)
        with replicas_keep_running(workload):
            assert "there will be a gap" in upgrader.run(new)
        assert feature_level(operator) == (level, True)

        # On the machine itself, the command switches away from the environment that it runs in.
        machine.sh(f"zlayerd upgrade /srv/{old.name} --command python3 --watch 1s")
        assert operator.get("/status")["version"] == old.name.split("-")[1]
        workload.wait_running()


def test_a_shared_machine_with_a_full_disk_and_a_guard_that_is_too_old(tmp_path: Path):
    old = patched_wheel(old_wheel(), tmp_path / "old", "replicas/guard_program.py", OLDER_GUARD)
    with lan(tmp_path) as network:
        machine = network.add("both", SYSTEM, old_wheel())
        operator = set_up_server(machine)
        set_up_worker(machine, machine)
        workload, upgrader = Workload(machine, operator), Upgrader(operator, [machine], tmp_path)
        workload.start()

        machine.sh(
            "mount -t tmpfs -o size=1m none /mnt; mkdir /mnt/upper /mnt/work; mount -t overlay none"
            " -o lowerdir=/opt/zlayer,upperdir=/mnt/upper,workdir=/mnt/work /opt/zlayer"
        )
        assert re.search("server .*10.0.0.1.* No space left", upgrader.run(new_wheel(), code=1))
        machine.sh("umount --lazy /opt/zlayer")

        with replicas_keep_running(workload):
            upgrader.run(new_wheel())
        assert failed_checks(machine) == {}

        started = workload.database_start()
        with workload.writing(GENTLY):
            assert "warning: the replicas of worker both" in upgrader.run(old)
            workload.wait_for_writes()
        workload.check_nothing_is_lost()
        assert workload.database_start() != started
        assert failed_checks(machine) == {}
