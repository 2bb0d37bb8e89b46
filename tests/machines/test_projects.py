"""On a machine that `setup` has set up, a project's task can read nothing of another project."""

import json
from pathlib import Path

import pytest

from tests.machines.disks import new_wheel, old_wheel
from tests.machines.lan import lan
from tests.machines.machine import Machine
from tests.machines.operating import set_up_server, set_up_worker
from tests.machines.upgrading import SYSTEM, Upgrader

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

PASSWORD = "made-up-for-prod"
#: Each start writes two files in its volume: one with the usual mode, and a private one that grows.
_PROGRAM = """
cd "$VOLUME_DATA"
umask 022; echo "$DB" > export
umask 077; echo "$DB" >> rows
exec sleep 86400
"""
DATABASE = {
    "name": "db",
    "exec": ["sh", "-ec", _PROGRAM],
    "env_from_secret": {"DB": "db"},
    "files": {"password": {"secret": "db"}},
    "volumes": {"data": {}},
    "update": {"healthy_for": "1s"},
}
KEYS = ("/var/lib/zlayerd-worker/worker/identity/key.pem", "/var/lib/zlayerd/admin.token")


def deploy(machine: Machine, project_options: str = "", **keys: object) -> None:
    machine.sh(f"zlayerd project create prod {project_options}; zlayerd project create lab")
    machine.sh("zlayerd api-token create intern --scope operate --project lab --out /root/lab")
    machine.sh("zlayerd secret put db --project prod", PASSWORD.encode())
    machine.write("/root/db.yaml", json.dumps(DATABASE | keys))
    machine.sh("zlayerd apply -f /root/db.yaml --project prod --wait")


def in_database(machine: Machine, script: str) -> list[str]:
    return machine.sh(f"zlayerd exec prod/db -- sh -ec '{script}'").split()


def check_kept_apart(machine: Machine) -> None:
    paths = in_database(machine, "ls $VOLUME_DATA/export $VOLUME_DATA/rows $REPLICA_FILES/password")
    (pid,) = machine.sh("pgrep -fx 'sleep 86400'").split()
    paths += [f"/proc/{pid}/environ", *KEYS]
    machine.sh(f"cat {' '.join(paths)} >/dev/null")
    script = f"for path in {' '.join(paths)}; do cat $path; done; kill -0 {pid} && echo signalled"
    output = machine.sh(f"zlayerd run --token-file /root/lab -- sh -c '{script}; id -u'")
    uid = json.loads(machine.sh("zlayerd project inspect lab -o json"))["uid"]
    assert output.split() == [str(uid)]


def test_projects_without_options_are_kept_apart(tmp_path: Path):
    with lan(tmp_path) as network:
        machine = network.add("both", SYSTEM)
        operator = set_up_server(machine)
        set_up_worker(machine, machine)
        operator.wait_ready("both")
        deploy(machine)
        check_kept_apart(machine)


def test_an_upgrade_keeps_existing_projects_apart_and_their_volumes_intact(tmp_path: Path):
    old, new = old_wheel(), new_wheel()  # Building a release needs the host's network.
    with lan(tmp_path) as network:
        machine = network.add("both", SYSTEM, old)
        operator = set_up_server(machine)
        set_up_worker(machine, machine)
        operator.wait_ready("both")
        machine.sh("install -d -o zlayer-apps /srv/uploads")
        volumes = {"data": {}, "uploads": {"host": "/srv/uploads"}}
        deploy(machine, "--allow-path /srv/uploads", volumes=volumes)
        upgrader = Upgrader(operator, [machine], tmp_path)

        output = upgrader.run(new, "--watch", "1s")
        assert "can't write to /srv/uploads" in output.partition("saved a backup")[0]
        machine.sh("zlayerd service restart prod/db --wait")
        assert in_database(machine, "id -un") == ["zlayer-apps"]

        uid = json.loads(machine.sh("zlayerd project inspect prod -o json"))["uid"]
        assert f"runs as uid {uid}" in upgrader.run("--finish", "--watch", "1s")
        machine.sh("zlayerd service restart prod/db --wait")
        assert in_database(machine, "id -u; cat $VOLUME_DATA/rows") == [str(uid), *[PASSWORD] * 3]
        check_kept_apart(machine)
