"""Five machines are cloned, moved, booted too early and replaced, under a database's writes."""

import contextlib
from collections.abc import Callable, Iterator

import pytest

from tests.machines.fleet import Fleet, wait_for_doctor
from tests.machines.lan import IPV4, IPV6, lan
from tests.machines.nspawn import NspawnMachine

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

on_each_network = pytest.mark.parametrize("fleets", ["ipv4", "ipv6", "names"], indirect=True)
on_ipv4 = pytest.mark.parametrize("fleets", ["ipv4"], indirect=True)

#: Stands for a disk that appears when /run/disk does.
LATE_DISK = """[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'until test -e /run/disk; do sleep 0.2; done'
"""


@pytest.fixture(scope="module")
def fleets(request, tmp_path_factory) -> Iterator[Callable[[], Fleet]]:
    """The tests of one network share its machines, unless one has failed and left them broken."""
    kind, made = request.param, []

    def get() -> Fleet:
        if not made or made[-1].is_changing:
            networks.close()
            network = lan(tmp_path_factory.mktemp(kind), IPV6 if kind == "ipv6" else IPV4)
            made.append(Fleet(networks.enter_context(network), by_name=kind == "names"))
        return made[-1]

    with contextlib.ExitStack() as networks:
        yield get


@pytest.fixture
def fleet(fleets: Callable[[], Fleet]) -> Fleet:
    return fleets()


def copy_of(fleet: Fleet, original: NspawnMachine) -> NspawnMachine:
    """Copies a machine, and boots the copy once the original has newer data."""
    original.shut_down()
    copy = fleet.lan.clone(original, f"{original.name}-copy")
    original.boot()
    fleet.workload.wait_for_writes()
    fleet.wait_status(0)
    copy.boot()
    return copy


@on_each_network
def test_the_cluster_is_healthy_after_setup(fleet: Fleet):
    with fleet.changing(*fleet.servers, *fleet.workers):
        assert len({fleet.server_id(server) for server in fleet.servers}) == 3
        shown = fleet.servers[2].sh("zlayerd run --node w2 -- printenv REPLICA_ADDRESS")
        assert shown.strip() == fleet.workers[1].address


@on_each_network
def test_a_worker_and_a_server_get_new_addresses(fleet: Fleet):
    worker, server = fleet.workers[0], fleet.servers[1]
    before = fleet.server_id(server), fleet.operator.nodes()[worker.name]["id"]
    with fleet.changing(worker, server):
        old = server.address
        fleet.lan.renumber(worker)
        fleet.lan.renumber(server)
        fleet.wait_status(3, f"server {before[0]}")
        if fleet.by_name:
            wait_for_doctor(server, fleet.host(server))
            server.sh("systemctl restart zlayerd")
        else:
            wait_for_doctor(server, old)
            server.sh(f"zlayerd setup server --advertise {server.address}")
        is_there = f"pg_isready --host {worker.address}"
        server.until(lambda: server.run(is_there).returncode == 0, fleet.operator.nodes)
    assert (fleet.server_id(server), fleet.operator.nodes()[worker.name]["id"]) == before


@on_each_network
def test_a_worker_and_a_server_boot_before_their_network(fleet: Fleet):
    worker, server = fleet.workers[0], fleet.servers[2]
    addresses = {machine: machine.address for machine in (worker, server)}
    host, server_id = fleet.host(server), fleet.server_id(server)
    with fleet.changing(worker, server):
        for machine in addresses:
            machine.cut_power()
            machine.set_address("")
            machine.boot()
        for machine in addresses:
            machine.sh("systemctl start network-online.target")  # Waits until systemd gives up.
        fleet.wait_status(3, f"server {server_id}")
        wait_for_doctor(server, host)
        wait_for_doctor(worker, "unreachable")
        for machine, address in addresses.items():
            machine.set_address(address)


@on_ipv4
def test_a_clone_of_a_worker_starts_nothing_until_it_is_a_new_node(fleet: Fleet):
    worker, server = fleet.workers[0], fleet.servers[0]
    with fleet.changing(worker):
        copy = copy_of(fleet, worker)
        started = fleet.workload.database_start()
        wait_for_doctor(copy, "another machine is node")
        fleet.wait_status(3, "two machines")
        assert copy.run("pgrep postgres").returncode == 1

        server.sh(f"zlayerd node choose {worker.name} current")
        fleet.join_worker(copy, f"--name {copy.name} --yes")
        fleet.operator.wait_ready(worker.name, copy.name)
        assert copy.run("pgrep postgres").returncode == 1
        assert copy.sh("find /var/lib/zlayerd-worker/set-aside-* -name PG_VERSION")
    assert fleet.workload.database_start() == started


@on_ipv4
def test_a_clone_of_a_server_does_not_take_its_place(fleet: Fleet):
    server = fleet.servers[1]
    before = fleet.server_id(server)
    with fleet.changing(server):
        copy = copy_of(fleet, server)
        wait_for_doctor(copy, "another machine is server")
        moving = copy.run(f"zlayerd setup server --advertise {copy.address}")
        assert moving.returncode != 0
        assert "--as-new" in moving.stderr

        fleet.join_server(copy, "--as-new --yes")
        assert fleet.server_id(copy) != before
        server.sh(f"zlayerd raft remove {fleet.server_id(copy)} --yes")
        copy.shut_down()
    assert fleet.server_id(server) == before


@on_ipv4
@pytest.mark.parametrize("mounted_by", ["fstab", "hand"])
def test_a_worker_and_a_server_boot_before_their_disks(fleet: Fleet, mounted_by: str):
    units = {fleet.workers[0]: "zlayerd-worker", fleet.servers[0]: "zlayerd"}
    fleet.operator.turn_to(fleet.servers[1])
    server_id, nodes = fleet.server_id(fleet.servers[0]), fleet.operator.nodes().keys()
    with fleet.changing(*units):
        for machine, unit in units.items():
            data = f"/var/lib/{unit}"
            machine.sh(f"systemctl stop {unit}; test -e /var/disk || mv {data} /var/disk")
            options = "bind,nofail,x-systemd.requires=disk.service"
            line = f"/var/disk {data} none {options}\n" if mounted_by == "fstab" else ""
            machine.write("/etc/fstab", line)
            machine.write("/etc/systemd/system/disk.service", LATE_DISK)
            machine.sh(f"mkdir -p {data}")
            machine.reboot()
        fleet.wait_status(3, f"server {server_id}")
        for machine, unit in units.items():
            data = f"/var/lib/{unit}"
            wait_for_doctor(machine, "not mounted" if mounted_by == "fstab" else "holds no data")
            assert machine.sh(f"find {data} -type f") == ""
            by_hand = f"mount --bind /var/disk {data}"
            machine.sh("touch /run/disk" if mounted_by == "fstab" else by_hand)
    assert fleet.server_id(fleet.servers[0]) == server_id
    assert fleet.operator.nodes().keys() == nodes
    for machine, unit in units.items():
        machine.write("/etc/fstab", f"/var/disk /var/lib/{unit} none bind\n")


@on_ipv4
def test_each_server_is_replaced(fleet: Fleet):
    """The first two by their own machines. The third dies, and a new machine takes its place."""
    first, second, third = fleet.servers
    before = {server: fleet.server_id(server) for server in fleet.servers}
    with fleet.changing(first, second, *fleet.workers):
        for server, other in ((first, second), (second, first)):
            fleet.operator.turn_to(other)
            other.sh(f"zlayerd raft remove {before[server]} --yes")
            wait_for_doctor(server, "removed")
            fleet.join_server(server, "--as-new --yes")
            fleet.workload.wait_for_writes()
        third.cut_power()
        fleet.wait_status(3, f"server {before[third]}")
        first.sh(f"zlayerd raft remove {before[third]} --yes")
        fleet.servers[2] = fleet.lan.add("s4")
        fleet.join_server(fleet.servers[2])
        fleet.workers[0].reboot()
    assert not {fleet.server_id(server) for server in fleet.servers} & {*before.values()}
