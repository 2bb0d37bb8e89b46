"""What becomes of open connections when the map changes."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.replicas.network.machines import (
    SERVICE,
    address_of,
    connected,
    has_mail,
    published,
    service,
    visit,
)
from zlayer_native.replicas.network import kernel, lingering
from zlayer_native.replicas.network.support import run

SHOP = {"shop": [1, 2, 3]}
ROUTED = [{"address": address_of(2), "port": 80}]
ANSWER_BYTES = 1_000_000
_SO_SNDBUFFORCE = 32


@pytest.fixture
def linked(machines):
    """Replicas 1 and 3 on the first machine. Replica 2 on the second one is the service."""
    first, second = machines
    first.apply([1, 3], SHOP, services=service(2), routed=ROUTED, peers=[second.as_peer(2)])
    second.apply([2], SHOP, routed=ROUTED, peers=[first.as_peer(1, 3)])
    return machines


def write_and_close(writer):
    """Leaves more data with the kernel than the reader's buffer takes."""
    writer.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 2 * ANSWER_BYTES)
    writer.sendall(bytes(ANSWER_BYTES))
    writer.close()


def bytes_until_the_end(reader):
    with reader.makefile("rb") as stream:
        return len(stream.read())


def assert_reset(*ends):
    for end in ends:
        with pytest.raises(ConnectionResetError):
            end.recv(9)


def wait_removed(machine):
    def is_removed():
        machine.again()
        return not machine.places.are_in_use()

    eventually(is_removed, within=PATIENCE, what="the hub is removed")


def test_idle_connections_to_a_lost_replica_are_reset_and_no_others(linked):
    first, second = linked
    with (
        connected(first.replica(1), (SERVICE, 80), second.replica(2)) as (by_name, _),
        connected(first.replica(1), (address_of(2), 80), second.replica(2)) as (direct, _),
        connected(first.host, (address_of(2), 80), second.replica(2)) as (ingress, _),
        connected(first.replica(1), (address_of(3), 80), first.replica(3)) as (local, _),
    ):
        second.run("ip link set eth0 down")
        first.map = {**first.map, "services": service(3), "lost": [address_of(2)]}
        first.again()
        assert_reset(by_name, direct, ingress)
        assert not has_mail(local)


def test_a_connection_from_a_lost_replica_is_reset_only_once_its_tunnel_is_silent(linked):
    first, second = linked
    with connected(second.replica(2), (address_of(1), 80), first.replica(1)) as (client, server):
        first.apply([1, 3], SHOP, lost=[address_of(2)], peers=[second.as_peer(2) | {"fences": []}])
        first.again()
        client.send(b"alive")
        assert server.recv(9) == b"alive"
        second.run("ip link set eth0 down")
        eventually(lambda: first.again() and has_mail(server), within=PATIENCE, what="the reset")
        assert_reset(server)


@pytest.mark.parametrize("fate", ["removed", "rebooted"])
def test_idle_connections_from_and_to_a_dead_node_are_reset(linked, fate):
    first, second = linked
    with (
        connected(first.replica(1), (SERVICE, 80), second.replica(2)) as (client, _),
        connected(second.replica(2), (address_of(1), 80), first.replica(1)) as (_, server),
    ):
        second.run("ip link set eth0 down")
        first.apply([1, 3], SHOP, peers=[second.as_peer(2) | {"fences": []}])
        if fate == "removed":
            first.apply([1, 3], {"shop": [1, 3]})
        else:
            key = run("wg", "pubkey", text=run("wg", "genkey")).strip()
            first.apply([1, 3], SHOP, peers=[second.as_peer(2) | {"key": key}])
        assert_reset(client, server)


@pytest.mark.parametrize("is_half_closed", [False, True])
def test_a_visitor_gets_all_that_the_nodes_last_replica_wrote(machines, is_half_closed):
    node, outsider = machines
    node.apply([1], {"shop": [1]}, published=[published(8080)])
    with connected(outsider.host, (node.address, 8080), node.replica(1)) as (visitor, server):
        if is_half_closed:
            visitor.shutdown(socket.SHUT_WR)
        write_and_close(server)
        node.apply([], {}, node=None)
        node.restart()
        node.apply([], {}, node=None)
        assert bytes_until_the_end(visitor) == ANSWER_BYTES
        wait_removed(node)


@pytest.mark.parametrize("reader", ["replica", "ingress"])
def test_a_reader_on_another_node_gets_all_that_an_ended_replica_wrote(linked, reader):
    first, second = linked
    source, name = (
        (first.host, address_of(2)) if reader == "ingress" else (first.replica(1), SERVICE)
    )
    with connected(source, (name, 80), second.replica(2)) as (client, server):
        write_and_close(server)
        second.apply([], {}, node=None)
        first.apply([1, 3], {"shop": [1, 3]}, services=service(3))
        assert visit(first.replica(1), (address_of(2), 80), second.replica(2)) == "refused"
        assert bytes_until_the_end(client) == ANSWER_BYTES
        wait_removed(second)


def test_a_worker_that_shuts_down_waits_for_an_upload(machines):
    node, outsider = machines
    node.apply([1], {"shop": [1]})
    with (
        connected(node.replica(1), (outsider.address, 80), outsider.host) as (client, server),
        ThreadPoolExecutor() as pool,
    ):
        write_and_close(client)
        shutdown = pool.submit(node.clear)
        with pytest.raises(TimeoutError):
            shutdown.result(0.3)
        assert bytes_until_the_end(server) == ANSWER_BYTES
        shutdown.result()


def test_a_reader_that_never_reads_keeps_a_namespace_for_two_minutes(machines, monkeypatch):
    node, _ = machines
    node.apply([1, 2], SHOP)
    with connected(node.replica(1), (address_of(2), 80), node.replica(2)) as (client, server):
        write_and_close(server)
        node.apply([1], {"shop": [1]})
        assert node.places.fences() == {1, 2}
        monkeypatch.setattr(lingering, "time", Mock(monotonic=lambda: time.monotonic() + 120))
        node.again()
        assert node.places.fences() == {1}
        with pytest.raises(ConnectionResetError):
            bytes_until_the_end(client)


def test_a_replica_that_has_left_the_map_receives_no_more_data(machines):
    node, _ = machines
    node.apply([1, 2], SHOP)
    with connected(node.replica(1), (address_of(2), 80), node.replica(2)) as (client, server):
        node.apply([1], {"shop": [1]})
        client.send(b"late")
        assert_reset(client)
        assert not has_mail(server)


def test_a_learned_endpoint_is_kept_until_the_peer_declares_another(machines):
    first, second = machines

    def endpoint_after(declared, *fences):
        first.apply([1], SHOP, peers=[second.as_peer(*fences) | {"endpoint": declared}])
        with kernel.inside(first.places.hub):
            return run("wg", "show", first.places.tunnel, "endpoints").split()[1]

    behind_nat, moved = "198.51.100.2:3672", "198.51.100.3:3672"
    assert endpoint_after(behind_nat, 2) == behind_nat
    second.apply([2], SHOP, peers=[first.as_peer(1)])
    assert visit(second.replica(2), (address_of(1), 80), first.replica(1)) == address_of(2)
    second.run("ip link set eth0 down")  # So that the endpoint is not learned again.
    first.restart()
    assert endpoint_after(behind_nat, 2, 3) == f"{second.address}:3672"
    assert endpoint_after(moved, 2, 3) == moved
