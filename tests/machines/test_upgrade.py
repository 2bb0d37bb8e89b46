"""Five machines that the last release has set up are upgraded, one at a time."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.machines.disks import new_wheel, old_wheel
from tests.machines.fleet import Fleet, wait_for_doctor
from tests.machines.lan import lan

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


def test_the_database_keeps_running_and_a_second_setup_installs_the_new_units(tmp_path: Path):
    released, wheel = old_wheel(), new_wheel()  # Building a release needs the host's network.
    with lan(tmp_path) as network:
        fleet = Fleet(network, wheel=released)
        before = fleet.workload.database_start(), fleet.workload.task_log()
        units = dict.fromkeys(reversed(fleet.servers), "zlayerd")
        units |= dict.fromkeys(fleet.workers, "zlayerd-worker")
        with fleet.changing(*units):
            for machine, unit in units.items():
                machine.write(f"/srv/{wheel.name}", wheel.read_bytes())
                machine.sh(f"/opt/zlayer/bin/pip install --quiet --no-index -U /srv/{wheel.name}")
                wait_for_doctor(machine, "package")
                machine.sh(f"systemctl restart {unit}")
                fleet.wait_status(0)
            for machine, unit in units.items():
                machine.sh(f"zlayerd setup {'server' if machine in fleet.servers else 'worker'}")
                after = machine.sh(f"systemctl show -p After {unit}")
                assert "nss-user-lookup.target" in after
                assert "remote-fs.target" in after  # For replicas, or for a server's backups.
        assert (fleet.workload.database_start(), fleet.workload.task_log()) == before

        with fleet.changing():
            for machine in units:
                machine.cut_power()
            for machine in reversed(units):
                machine.boot()
