"""Restarts, reboots and an upgrade lose nothing, and everything recovers by itself."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.machines.disks import SYSTEMS, new_wheel, old_wheel
from tests.machines.lan import lan
from tests.machines.nspawn import NspawnMachine
from tests.machines.operating import (
    LONG_LEASES,
    Operator,
    set_up_server,
    set_up_worker,
)
from tests.machines.upgrading import install_by_hand
from tests.machines.workload import GENTLY, Workload

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

RESTART = "systemctl restart zlayerd zlayerd-worker"

#: The guide of 0.2.0, with a data folder of its own for the worker.
OLD_GUIDE = f"""
useradd --system --shell /usr/sbin/nologin zlayer
useradd --system --shell /usr/sbin/nologin zlayer-apps
cd /etc/systemd/system
zlayerd systemd print server -c /etc/zlayer/server.yaml {LONG_LEASES} > zlayerd.service
zlayerd systemd print worker --server 10.0.0.1:3670 --token-file /etc/zlayer/token \\
  --data-dir /var/lib/zlayerd-worker --set services.user=zlayer-apps > zlayerd-worker.service
systemctl daemon-reload
systemctl enable --now zlayerd
"""
OLD_SERVER = """
data_dir: /var/lib/zlayerd
cluster:
  mode: worker-tier
  role: server
  node_id: 1
  peers: [{id: 1, raft_addr: 10.0.0.1:3671, api_addr: 10.0.0.1:3669}]
  worker_grpc_addr: 0.0.0.0:3670
  worker_advertise: 10.0.0.1:3670
"""


@pytest.fixture(params=SYSTEMS)
def machine(request, tmp_path: Path) -> Iterator[tuple[NspawnMachine, Workload]]:
    """A guest that is server and worker, and runs the workload."""
    with lan(tmp_path) as network:
        guest = network.add(request.param, request.param)
        workload = Workload(guest, set_up_server(guest))
        set_up_worker(guest, guest)
        workload.start()
        yield guest, workload


def check_reboot(guest: NspawnMachine, workload: Workload) -> None:
    before = len(workload.task_log())
    with workload.writing(GENTLY):
        guest.reboot()
    workload.check_nothing_is_lost()
    saved, began = (line.split() for line in workload.task_log()[before:])
    assert (saved[0], began[0]) == ("saved", "began")
    assert int(began[1]) == int(saved[1]) + 1


def test_a_restart_of_the_daemons_leaves_the_programs_running(
    machine: tuple[NspawnMachine, Workload],
):
    guest, workload = machine
    before = workload.database_start(), workload.task_log()
    with workload.writing(GENTLY):
        guest.sh(RESTART)
        workload.wait_running()
    workload.check_nothing_is_lost()
    assert (workload.database_start(), workload.task_log()) == before


def test_a_reboot_lets_the_task_save_and_resume(machine: tuple[NspawnMachine, Workload]):
    check_reboot(*machine)


@pytest.mark.parametrize("system", SYSTEMS)
def test_an_upgrade_from_the_last_release_leaves_the_programs_running(system: str, tmp_path: Path):
    released = old_wheel()  # Building it needs the host's network.
    with lan(tmp_path) as network:
        guest = network.add(system, system, released)
        guest.write("/etc/zlayer/server.yaml", OLD_SERVER)
        guest.sh(OLD_GUIDE)
        operator = Operator(guest)
        operator.get("/cluster/nodes")  # It waits for a leader.
        guest.write("/etc/zlayer/token", operator.shown("token", "create", "-q"))
        guest.sh("chmod 600 /etc/zlayer/token; systemctl enable --now zlayerd-worker")
        workload = Workload(guest, operator)
        workload.start()
        node = operator.nodes()[system]
        before = workload.database_start(), workload.task_log()

        with workload.writing(GENTLY):
            install_by_hand(guest, new_wheel())
            guest.sh(RESTART)
            workload.wait_running()
        workload.check_nothing_is_lost()
        assert (workload.database_start(), workload.task_log()) == before
        upgraded = operator.nodes()[system]
        assert upgraded["id"] == node["id"]
        assert upgraded["incarnation"] != node["incarnation"]

        # `setup` takes the guide's units over.
        guest.sh("zlayerd setup server --yes; zlayerd setup worker --yes")
        workload.wait_running()
        assert (workload.database_start(), workload.task_log()) == before
        check_reboot(guest, workload)
