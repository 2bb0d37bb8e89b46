"""The guide's one command restores a cluster on a fresh machine, after all servers are lost."""

import subprocess
from pathlib import Path

import pytest

from tests.cluster.life.manual import Section
from tests.machines.defects import failed_checks
from tests.machines.fleet import Fleet
from tests.machines.lan import lan
from tests.machines.nspawn import NspawnMachine
from tests.machines.operating import Operator
from tests.requirements import require

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

_SYSTEM = "debian-12"
_BACKUPS = "/var/lib/zlayerd-backups"
_CLOCK_AHEAD = """[Service]
Environment=LD_PRELOAD=/opt/libfaketime.so FAKETIME=+2d DONT_FAKE_MONOTONIC=1
"""


def follow(heading: str, machine: NspawnMachine) -> str:
    lines = Section("guides/backups.md", heading).commands()
    return "".join(machine.sh(f"{line} 2>&1") for line in lines)


def carry_backups(source: NspawnMachine, *, without: str = "") -> bytes:
    follow("Copy backups and keys off the machine", source)
    packing = source.command(f"cd /; rm -f {without}; tar -c --numeric-owner backup")
    return subprocess.check_output(packing)


def back_up_with_the_clock_ahead(server: NspawnMachine) -> None:
    """Leaves a backup in /backup that is dated two days from now."""
    (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    drop_in = "/etc/systemd/system/zlayerd.service.d/clock.conf"
    server.write("/opt/libfaketime.so", library.read_bytes())
    server.write(drop_in, _CLOCK_AHEAD)
    restart = "systemctl daemon-reload; systemctl restart zlayerd"
    server.sh(restart)
    server.sh(f"until ls {_BACKUPS}/$(date -ud +2days +%Y%m%d)*; do sleep 1; done")
    follow("Copy backups and keys off the machine", server)
    server.sh(f"rm {drop_in}; {restart}")


def wait_for_backup_of_present_ca(server: NspawnMachine) -> None:
    script = f"""
import pathlib
from zlayer_native._bridge.backup import read_trust
ca = pathlib.Path("/var/lib/zlayerd/cluster/ca.pem").read_text()
assert [ca] in [read_trust(file)["cas"] for file in pathlib.Path("{_BACKUPS}").glob("2*/*.zlb")]
"""
    server.until(
        lambda: server.run("/opt/zlayer/bin/python", script.encode()).returncode == 0,
        lambda: server.sh(f"ls {_BACKUPS}"),
    )


@pytest.mark.parametrize("missing", ["", "backup/server.yaml"], ids=["all", "no-configuration"])
def test_after_two_rotations_and_a_jump_of_the_clock(tmp_path: Path, missing: str):
    require(faketime="faketime")
    with lan(tmp_path) as network:
        fleet = Fleet(network, system=_SYSTEM)
        operator, saved = fleet.operator, fleet.servers[1]
        node_ids = {name: node["id"] for name, node in operator.nodes().items()}
        operator.shown("kv", "put", "state", "stale")
        back_up_with_the_clock_ahead(saved)
        fleet.wait_status(0)
        with operator.client() as client:  # A rotation waits for older join tokens.
            for token in operator.get("/cluster/tokens")["items"]:
                client.delete(f"/cluster/tokens/{token['jti']}")
        for number in (1, 2):
            operator.shown("kv", "put", "state", f"before rotation {number}")
            operator.server.sh("zlayerd ca rotate --spread 1s --wait 110s")
        wait_for_backup_of_present_ca(saved)
        archive = carry_backups(saved, without=missing)
        for server in fleet.servers:
            server.cut_power()

        fresh = network.add("fresh", _SYSTEM)
        fresh.sh(
            "useradd --system other; tar -xC /", archive
        )  # It takes the old user id of zlayer.
        (command,) = Section("guides/backups.md", "Restore from a scheduled backup").commands()
        assert "no address of this machine" in fresh.run(command).stderr
        fresh.sh("test ! -e /var/lib/zlayerd; ! id zlayer")
        fresh.set_address(saved.address)
        assert " was saved " in follow("Restore from a scheduled backup", fresh)

        operator.turn_to(fresh)
        assert operator.shown("kv", "get", "state").strip() == "before rotation 2"
        operator.wait_ready("w1", "w2")
        assert {name: node["id"] for name, node in operator.nodes().items()} == node_ids
        fleet.workload.wait_running()
        fleet.wait_status(0, "backups +newest")
        assert failed_checks(fresh) == {}
        assert fresh.sh("find /var/lib/zlayerd ! -user zlayer") == ""


def test_a_single_node(tmp_path: Path):
    with lan(tmp_path) as network:
        lost = network.add("lost", _SYSTEM)
        lost.sh("zlayerd setup server --single-node; zlayerd kv put state kept")
        lost.sh(f"rm -r {_BACKUPS}/2*; systemctl restart zlayerd")
        lost.sh(f"until ls {_BACKUPS}/2*; do sleep 1; done")
        archive = carry_backups(lost)
        lost.cut_power()
        fresh = network.add("fresh", _SYSTEM)
        fresh.sh("tar -xC /", archive)
        (command,) = Section("guides/backups.md", "Restore from a scheduled backup").commands()
        assert "add --even-if-reachable" in fresh.run(command).stderr
        fresh.sh(f"{command} --even-if-reachable")
        assert Operator(fresh).shown("kv", "get", "state").strip() == "kept"
        assert failed_checks(fresh) == {}


def test_a_server_under_systemd_notices_that_its_backup_disk_is_missing(tmp_path: Path):
    with lan(tmp_path) as network:
        machine = network.add("only", _SYSTEM)
        machine.write("/etc/fstab", "none /mnt tmpfs nofail,size=200m 0 0\n")
        machine.sh("mount /mnt")
        settings = "--set backups.dir=/mnt --set backups.every=2s"
        machine.sh(f"zlayerd setup server --advertise {machine.address} {settings}")

        def wait_status(words: str) -> None:
            machine.until(lambda: words in machine.run("zlayerd status").stdout, lambda: words)

        wait_status("newest")
        machine.sh(
            "systemctl stop zlayerd; umount /mnt; chown zlayer /mnt; systemctl start zlayerd"
        )
        wait_status("/mnt, which is not mounted")
        assert machine.sh("ls -A /mnt") == ""
        assert "no backups are made" in machine.run("zlayerd doctor").stdout
        machine.sh("mount /mnt; until ls /mnt/2*; do sleep 1; done")
