"""What needs a kernel of the machine's own, in QEMU: limits, power cuts, WireGuard."""

import os
from pathlib import Path

import pytest

from tests.machines.defects import NO_GUARD_UNIT, check_named_and_mended, failed_checks
from tests.machines.disks import SYSTEMS, new_wheel
from tests.machines.guest import guests
from tests.machines.networks import remains
from tests.machines.operating import set_up_server, set_up_worker
from tests.machines.workload import Workload
from tests.requirements import require

pytestmark = [pytest.mark.slow, pytest.mark.timeout(4 * 3600)]

POWER_CUTS = int(os.environ.get("POWER_CUTS") or 10)


@pytest.fixture(autouse=True)
def _qemu() -> None:
    commands = {"qemu-system-x86_64": "qemu-system-x86", "qemu-img": "qemu-utils"}
    require(by="test-kernel-setup", ssh="openssh-client", **commands)


def test_nodejs_sees_its_hard_memory_limit_and_doctor_reports_a_missing_guard_unit(tmp_path: Path):
    with guests(tmp_path, new_wheel(), "debian-13") as (guest,):
        operator = set_up_server(guest)
        set_up_worker(guest, guest)
        operator.wait_ready(guest.name)
        limit = ("--memory", "200MiB", "--hard-limits")
        shown = operator.shown("run", *limit, "--", "node", "-p", "process.constrainedMemory()")
        assert int(shown) == 200 << 20
        check_named_and_mended(guest, NO_GUARD_UNIT)
        operator.wait_ready(guest.name)


@pytest.mark.parametrize("system", SYSTEMS)
def test_power_cuts_lose_no_acknowledged_write(system: str, tmp_path: Path):
    with guests(tmp_path, new_wheel(), system) as (guest,):
        workload = Workload(guest, set_up_server(guest))
        set_up_worker(guest, guest)
        workload.start()
        assert failed_checks(guest) == {}  # It runs a container, with this kernel's modules.
        guest.sh("sync")
        for _ in range(POWER_CUTS):
            with workload.writing():
                guest.cut_power()
            guest.power_on()
            guest.wait_up()
            workload.check_nothing_is_lost()


def test_kernels_wireguard_carries_a_private_network(tmp_path: Path):
    one_hub = "/opt/zlayer/bin/python one_hub.py"
    with guests(tmp_path, new_wheel(), *SYSTEMS) as pair:
        keys = [guest.sh("wg genkey | tee key | wg pubkey").strip() for guest in pair]
        in_replica = {}
        for number, guest in enumerate(pair, 1):
            guest.write("one_hub.py", Path(__file__).with_name("one_hub.py").read_text())
            guest.write("/srv/index.html", guest.name * 1000)  # Several packets of the full size.
            guest.sh("rm /usr/bin/wireguard-go")
            namespace = guest.sh(f"{one_hub} {number} {keys[2 - number]}").strip()
            in_replica[guest] = f"nsenter --net={namespace}"
            guest.sh(f"{in_replica[guest]} busybox httpd -h /srv")
        for guest, other in (pair, reversed(pair)):
            # Through the tunnel to the service's address, and out to a published port.
            for host in ("10.199.9.9", f"{other.address}:8080"):
                get = f"{in_replica[guest]} timeout 120 busybox wget -qO- http://{host}/"
                assert guest.sh(get) == other.name * 1000
        for guest in pair:
            guest.sh(one_hub)
            assert remains(guest) == ""
