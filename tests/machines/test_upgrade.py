"""Five machines that the last release has set up are upgraded, one at a time."""

from pathlib import Path

import pytest

from tests.machines.disks import new_wheel, old_wheel
from tests.machines.fleet import Fleet
from tests.machines.lan import lan
from tests.machines.upgrading import install_by_hand, running

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


def test_the_database_keeps_running_while_setup_switches_the_units(tmp_path: Path):
    released, wheel = old_wheel(), new_wheel()  # Building a release needs the host's network.
    with lan(tmp_path) as network:
        fleet = Fleet(network, wheel=released)
        before = fleet.workload.database_start(), fleet.workload.task_log()
        units = dict.fromkeys(reversed(fleet.servers), "zlayerd")
        units |= dict.fromkeys(fleet.workers, "zlayerd-worker")
        with fleet.changing(*units):
            for machine, unit in units.items():
                install_by_hand(machine, wheel)
                machine.sh(f"zlayerd setup {'server' if machine in fleet.servers else 'worker'}")
                fleet.wait_status(0)
                after = machine.sh(f"systemctl show -p After {unit}")
                assert "nss-user-lookup.target" in after
                assert "remote-fs.target" in after  # For replicas, or for a server's backups.
        assert running(fleet, wheel) == set(network.machines)
        assert (fleet.workload.database_start(), fleet.workload.task_log()) == before

        with fleet.changing():
            for machine in units:
                machine.cut_power()
            for machine in reversed(units):
                machine.boot()
