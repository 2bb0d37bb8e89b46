"""A faulty wheel stops at the first machine that shows the fault, and one command goes back."""

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.machines.disks import new_wheel, old_wheel
from tests.machines.fleet import Fleet
from tests.machines.lan import lan
from tests.machines.upgrading import SYSTEM, Upgrader, patched_wheel, restarted, running
from tests.machines.web import PORT, answering, web_keeps_serving

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

_CRASH = """
import os, sys, threading
if {roles} & set(sys.argv):
    timer = threading.Timer(20, os._exit, [1])
    timer.daemon = True
    timer.start()
"""
_NO_STARTS = """
async def start(self, spec):
    raise GuardRefused("this build starts nothing", code="bad_spec")
GuardClient.start = start
"""
#: The module to change, the code to append, the number of daemons that get it, and the error.
FAULTS = {
    "import": ("node/daemon/loop.py", "import no_such_module\n", 1, "No module named"),
    "crash": (
        "node/daemon/loop.py",
        _CRASH.format(roles={"server", "worker"}),
        1,
        "restarted by itself|exited since|failed after its upgrade",
    ),
    "servers": ("node/daemon/server_process.py", "raise SystemExit('broken')\n", 1, "broken"),
    "replicas": ("replicas/guard.py", _NO_STARTS, 4, "can't start a process"),
    "workers": (
        "node/daemon/loop.py",
        _CRASH.format(roles={"worker"}),
        4,
        "restarted by itself|exited since",
    ),
}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    released = old_wheel()  # Building a release needs the host's network.
    with lan(tmp_path_factory.mktemp("lan")) as network:
        fleet = Fleet(network, wheel=released, system=SYSTEM)
        web = {
            "exec": ["python3", "-m", "http.server", str(PORT)],
            "replicas": 2,
            "ports": {"http": PORT},
            "health": {"http": "/"},
        }
        fleet.operator.put("/services/web", web)
        fleet.operator.server.until(lambda: answering(fleet) == 2, lambda: "two replicas of web")
        yield fleet


@pytest.fixture
def upgrader(fleet: Fleet, tmp_path: Path) -> Upgrader:
    fleet.wait_status(0)
    shutil.copy(old_wheel(), tmp_path)
    return Upgrader(fleet.operator, fleet.lan.machines.values(), tmp_path)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_wheel_stops_at_the_first_machine(fleet: Fleet, upgrader: Upgrader, fault: str):
    module, code, count, message = FAULTS[fault]
    wheel = patched_wheel(new_wheel(), upgrader.folder / "bad", module, code)
    with web_keeps_serving(fleet):
        output = upgrader.run(wheel, code=1)
        reached = restarted(output)
        assert len(reached) == count, output
        assert re.search(rf"(?s)error: \w+ {reached[-1]} .*({message})", output), output

        assert set(restarted(upgrader.run(wheel, code=1))) <= {reached[-1]}, "a retry goes further"

        (way_back,) = re.findall(r"to go back, run `zlayerd upgrade (.+)`", output)
        assert sorted(restarted(upgrader.run(*shlex.split(way_back), "--watch=0"))) == sorted(
            reached
        )
        assert running(fleet, old_wheel()) == set(fleet.lan.machines)
        fleet.wait_status(0)
    assert [service["name"] for service in fleet.operator.get("/services")["items"]] == [
        "db",
        "web",
    ]
