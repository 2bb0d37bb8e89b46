"""`zlayerd setup` makes a cluster of two fresh machines, and `zlayerd doctor` finds their defects.

Debian 12 is the server and a worker; Debian 13 is a worker.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.cluster.containers.registry import Registry, busybox
from tests.machines.defects import DEFECTS, check_named_and_mended, failed_checks
from tests.machines.disks import SYSTEMS
from tests.machines.lan import lan
from tests.machines.machine import Machine
from tests.machines.operating import Operator, set_up_server, set_up_worker

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

#: All that `setup` makes, with the times of the files and the daemons' process ids.
FINGERPRINT = """
find /etc/zlayer /etc/systemd/system /etc/passwd /etc/group -printf '%p %m %u %T@\\n' | sort
systemctl show -p MainPID -p InvocationID 'zlayerd*' | sort
"""


@dataclass(frozen=True)
class Site:
    machines: dict[str, Machine]
    operator: Operator
    image: str

    def run(self, system: str, *words: str) -> str:
        return self.operator.shown("run", "--node", system, *words)


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    images = tmp_path_factory.mktemp("registry")
    with lan(tmp_path_factory.mktemp("set-up")) as network, contextlib.ExitStack() as registries:
        both = [network.add(system, system) for system in SYSTEMS]
        for guest in both:
            with guest.loopback(5000) as port:
                registry = registries.enter_context(Registry(images, port).running())
                image = registry.push("box:1", busybox(), User="app")
        operator = set_up_server(both[0])
        for guest in both:
            set_up_worker(guest, both[0])
        operator.wait_ready(*SYSTEMS)
        yield Site({guest.name: guest for guest in both}, operator, image)


def test_the_job_of_the_readme_runs(site: Site):
    shown = site.operator.shown(
        "run", "-n", "3", "--", "sh", "-c", "echo hello from task $TASK_INDEX"
    )
    assert sorted(shown.splitlines()) == [f"hello from task {index}" for index in range(3)]


@pytest.mark.parametrize("system", SYSTEMS)
def test_a_task_has_its_own_account_and_cannot_read_the_key(site: Site, system: str):
    key = site.machines[system].sh("find /var/lib/zlayerd-worker -name key.pem").split()[0]
    shown = site.run(system, "--", "sh", "-c", f"id -un; uname -n; test -r {key} || echo hidden")
    assert shown.split() == ["zlayer-apps", system, "hidden"]


@pytest.mark.parametrize("system", SYSTEMS)
def test_an_image_runs(site: Site, system: str):
    script = "id -u; test -e /etc/debian_version || echo own files"
    shown = site.run(system, "--image", site.image, "--", "sh", "-c", script)
    assert shown.splitlines() == ["1234", "own files"]


@pytest.mark.parametrize("system", SYSTEMS)
def test_a_sandbox_runs(site: Site, system: str):
    script = "cut -d. -f1 /etc/debian_version; test -e /var/lib/dpkg || echo hidden"
    shown = site.run(system, "--sandbox", "--", "sh", "-c", script)
    assert shown.split() == [system.removeprefix("debian-"), "hidden"]


@pytest.mark.parametrize(("system", "role"), [("debian-12", "server"), ("debian-13", "worker")])
def test_a_second_setup_changes_nothing(site: Site, system: str, role: str):
    guest = site.machines[system]
    before = guest.sh(FINGERPRINT)
    assert "nothing to change" in guest.sh(f"zlayerd setup {role}").splitlines()
    assert guest.sh(FINGERPRINT) == before


@pytest.mark.parametrize("system", SYSTEMS)
def test_doctor_finds_nothing_on_a_fresh_machine(site: Site, system: str):
    assert failed_checks(site.machines[system]) == {}


@pytest.mark.parametrize("defect", DEFECTS)
def test_doctor_names_a_defect_and_its_advice_fixes_it(site: Site, defect: str):
    check_named_and_mended(site.machines["debian-13"], DEFECTS[defect])
    site.operator.wait_ready("debian-13")
