"""A cluster on Debian's Python moves to Python 3.15 and back, and its services keep theirs."""

import json
from pathlib import Path

import pytest

from tests.machines.defects import failed_checks
from tests.machines.disks import NEW_ENVIRONMENT, new_wheel, old_wheel
from tests.machines.fleet import Fleet
from tests.machines.lan import lan
from tests.machines.upgrading import SYSTEM, Upgrader, running
from tests.machines.web import PORT, answering, web_keeps_serving

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

DEBIANS_PYTHON = "/usr/bin/python3.11"
QUICKLY = ("--watch", "1s")
#: Runs inside a replica, with the last release as its client.
CLIENT = """
import sys, zlayer_native
from zlayer_native import blocking
with blocking.Client(servers=[sys.argv[1]], token=sys.argv[2], data_dir="client") as client:
    with client.lock("web/counter"):
        client.values.put("web/python", sys.version[:4])
    print(zlayer_native.__version__, client.values.get("web/python").value.decode())
"""


def apply_web(fleet: Fleet, *more: str) -> None:
    web = {
        "name": "web",
        "requirements": [f"zlayer-native @ file:///srv/{old_wheel().name}", *more],
        "exec": ["python", "-m", "http.server", str(PORT)],
        "replicas": 2,
        "ports": {"http": PORT},
        "health": {"http": "/"},
    }
    fleet.operator.server.write("/root/web.yaml", json.dumps(web))
    fleet.operator.server.sh("zlayerd apply -f /root/web.yaml --wait")
    assert answering(fleet) == 2


def environments(fleet: Fleet) -> list[list[str]]:
    """Returns each replica's interpreter and virtual environment."""
    script = 'readlink -f "$VIRTUAL_ENV/bin/python"; echo "$VIRTUAL_ENV"'
    return sorted(
        fleet.operator.shown("exec", f"web.{slot}", "--", "sh", "-c", script).split()
        for slot in (0, 1)
    )


def daemon_pythons(fleet: Fleet) -> set[str]:
    units = dict.fromkeys(fleet.servers, "zlayerd") | dict.fromkeys(fleet.workers, "zlayerd-worker")
    return {
        machine.sh(f"readlink /proc/$(systemctl show --value -p MainPID {unit})/exe").strip()
        for machine, unit in units.items()
    }


def use_the_old_client(fleet: Fleet) -> str:
    server = fleet.operator.server
    grants = "--allow kv:rw:web/ --allow lock:web/counter"
    token = server.sh(f"zlayerd token create --role client {grants} -q").strip()
    program = ("python", "-c", CLIENT, fleet.endpoint(server, 3670), token)
    return fleet.operator.shown("exec", "web.0", "--", *program).strip()


def test_the_daemons_change_their_python_and_a_service_does_not(tmp_path: Path):
    old, new = old_wheel(), new_wheel()  # Building a release needs the host's network.
    with lan(tmp_path) as network:
        fleet = Fleet(network, wheel=old, system=SYSTEM)
        machines = network.machines
        upgrader = Upgrader(fleet.operator, machines.values(), tmp_path)
        apply_web(fleet)
        before = environments(fleet)
        assert {python for python, _ in before} == daemon_pythons(fleet) == {DEBIANS_PYTHON}

        machines["s2"].sh("mv /usr/local/bin/python3.15 /root")
        machines["w1"].sh("chmod 700 /opt/python3.15")
        output = upgrader.run(new, code=1)
        assert "server s2 (10.0.0.2): python3.15 is not installed" in output
        assert "worker w1 (10.0.0.4): other accounts can't run /opt/python3.15" in output
        assert not any(
            machine.sh(f"ls -d {NEW_ENVIRONMENT} || true") for machine in machines.values()
        )
        assert not fleet.operator.get("/raft/feature-level")["held"]
        machines["s2"].sh("mv /root/python3.15 /usr/local/bin")
        machines["w1"].sh("chmod 755 /opt/python3.15")

        with web_keeps_serving(fleet):
            upgrader.run(new, *QUICKLY)
            assert daemon_pythons(fleet) == {"/opt/python3.15/bin/python3.15"}
            assert all(failed_checks(machine) == {} for machine in machines.values())
            fleet.operator.shown("service", "restart", "web", "--wait")
            assert environments(fleet) == before
            assert use_the_old_client(fleet) == f"{old.name.split('-')[1]} 3.11"

            upgrader.run(old, *QUICKLY)
            assert running(fleet, old) == set(machines)
            assert daemon_pythons(fleet) == {DEBIANS_PYTHON}

            upgrader.run(new, *QUICKLY)
            # The three changes count as three starts of each worker, which needs a confirmation.
            output = upgrader.run("--finish", "--yes", *QUICKLY)
            assert all(": 3 starts " in line for line in output.splitlines() if "warning" in line)
            apply_web(fleet, "idna")
            assert {python for python, _ in environments(fleet)} == {DEBIANS_PYTHON}

        with fleet.changing(*machines.values()):
            for machine in fleet.workers:
                machine.reboot()
        assert running(fleet, new) == set(machines)
