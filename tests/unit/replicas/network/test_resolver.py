"""What a replica's DNS queries get. The node's name servers are sockets of the test."""

import contextlib
import os
import random
import socket
import struct
from socket import SOCK_DGRAM, SOCK_STREAM
from typing import NamedTuple

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.replicas.network.machines import address_of, bound, has_mail, two_machines
from zlayer_native.replicas import guard_program
from zlayer_native.replicas.network import kernel, name_files, names, resolver

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

RESOLVER = ("127.0.0.11", 53)
A, PTR, TXT, AAAA, AXFR = 1, 12, 16, 28, 252
NOERROR, FORMERR, SERVFAIL, NOTIMP, REFUSED = 0, 1, 2, 4, 5
WEB, CACHE, WIKI = "10.199.2.1", "10.199.2.2", "10.199.2.3"
MANY = [f"10.199.3.{number}" for number in range(100, 200)]
MAP = {
    "replicas": [
        {"fence": 1, "address": address_of(1), "hostname": "web-0", "own_names": ["web"]},
        {"fence": 2, "address": address_of(2), "own_names": ["cache", "MyCache"]},
        {"fence": 3, "address": address_of(3), "own_names": ["wiki"]},
    ],
    "networks": {
        "shop": {
            "members": [address_of(1), address_of(2)],
            "names": {"web": WEB, "cache": CACHE, "MyCache": CACHE, "tasks.MyCache": WEB},
            "hosts": {"web-0": [address_of(1)]},
            "tasks": {"web": MANY, "cache": [address_of(2)], "MyCache": [address_of(2)]},
        },
        "wiki": {"members": [address_of(3)], "names": {"wiki": WIKI}},
    },
}


class Response(NamedTuple):
    code: int
    records: list[str | bytes]
    is_truncated: bool = False


@pytest.fixture
def empty_node(tmp_path, monkeypatch):
    files = {"/etc/resolv.conf": "nameserver 127.0.0.53\nnameserver 127.0.0.54\n"}
    monkeypatch.setattr(name_files, "_read", lambda path: files.get(path, ""))
    with two_machines(tmp_path) as (machine, _):
        machine.apply([], {})
        machine.map = {**machine.map, **MAP}
        yield machine


@pytest.fixture
def node(empty_node):
    assert not empty_node.again().faults
    return empty_node


def query(name, kind=A, flags=0x0100):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack("!3H6x", 7, flags, 1) + labels + struct.pack("!xHH", kind, 1)


def framed(message):
    return len(message).to_bytes(2) + message


def parsed(message):
    flags, _, count = struct.unpack_from("!3H", message, 2)
    records, offset = [], message.find(0, 12) + 5
    for _ in range(count):
        kind, length = struct.unpack_from("!2xH6xH", message, offset)
        offset += 12 + length
        data = message[offset - length : offset]
        records.append(socket.inet_ntoa(data) if kind == A else data)
    return Response(flags & 15, sorted(records), bool(flags & 0x200))


def connected(node, fence, kind=SOCK_DGRAM):
    client = bound(node.replica(fence), 0, kind)
    client.connect(RESOLVER)
    return client


def ask(node, fence, message, kind=SOCK_DGRAM):
    with connected(node, fence, kind) as client:
        client.send(message if kind == SOCK_DGRAM else framed(message))
        return parsed(client.recv(9000)[0 if kind == SOCK_DGRAM else 2 :])


def processes(node, fence):
    folder = str(node.places.names_folder(fence))
    running = psutil.process_iter(["cmdline"])
    return [process for process in running if folder in (process.info["cmdline"] or ())]


def test_names_resolve_over_both_transports_while_the_replica_holds_port_53(node):
    cases = [
        (1, query("cache"), [CACHE]),
        (1, query("mYcACHE"), [CACHE]),
        (2, query("mycache"), [address_of(2)]),
        (1, query("web"), [address_of(1)]),
        (2, query("WEB-0"), [address_of(1)]),
        (1, query("tasks.cache"), [address_of(2)]),
        (1, query("tasks.mycache"), [WEB]),
        (3, query("tasks.wiki"), []),
        (1, query("cache", AAAA), []),
        (1, query("host.docker.internal"), [node.node["host"]]),
        (2, query("1.1.199.10.in-addr.arpa", PTR), [b"\x05web-0\x00"]),
    ]
    with bound(node.replica(1), 53, SOCK_DGRAM), bound(node.replica(1), 53) as listener:
        listener.listen()
        for fence, message, records in cases:
            for kind in (SOCK_DGRAM, SOCK_STREAM):
                assert ask(node, fence, message, kind) == Response(NOERROR, records), message
    assert ask(node, 2, query("tasks.web")).is_truncated
    assert ask(node, 2, query("tasks.web"), SOCK_STREAM) == Response(NOERROR, MANY)


def test_a_name_of_another_network_is_like_any_unknown_name(node):
    messages = [*map(query, ("unknown", "web", "web-0", "tasks.cache"))]
    for message in [*messages, query("1.1.199.10.in-addr.arpa", PTR)]:
        assert ask(node, 3, message) == Response(SERVFAIL, [])


@pytest.mark.parametrize("first_server", ["refuses", "is silent"])
def test_other_names_go_from_the_nodes_loopback_to_a_server_that_answers(node, first_server):
    answer = query("pay.example", flags=0x8180)
    with (
        bound(node.host, 53, SOCK_DGRAM, "127.0.0.53") as first,
        bound(node.host, 53, SOCK_DGRAM, "127.0.0.54") as second,
        connected(node, 1) as client,
    ):
        client.send(query("pay.example"))
        _, source = first.recvfrom(512)
        if first_server == "refuses":
            first.sendto(query("pay.example", flags=0x8185), source)
        message, source = second.recvfrom(512)
        assert (message, source[0]) == (query("pay.example"), "127.0.0.1")
        second.sendto(b"id" + answer[2:], source)
        second.sendto(answer, source)
        assert client.recv(512) == answer


def test_a_silent_server_is_asked_last_until_it_responds(empty_node, monkeypatch):
    settings = "nameserver 127.0.0.53\nnameserver 127.0.0.54\noptions timeout:1\n"
    monkeypatch.setattr(name_files, "_read", {"/etc/resolv.conf": settings, "/etc/hosts": ""}.get)
    node, answer = empty_node, query("pay.example", flags=0x8180)
    node.again()
    assert (node.places.names_folder(1) / "upstreams").read_text().endswith("timeout 1\n")
    with (
        bound(node.host, 53, SOCK_DGRAM, "127.0.0.53") as first,
        bound(node.host, 53, SOCK_DGRAM, "127.0.0.54") as second,
        connected(node, 1) as client,
    ):

        def look_up(server):
            client.send(query("pay.example"))
            server.sendto(answer, server.recvfrom(512)[1])
            assert client.recv(512) == answer

        look_up(second)
        _, unanswered = first.recvfrom(512)
        look_up(second)
        assert not has_mail(first)
        first.sendto(answer, unanswered)
        look_up(first)
        assert not has_mail(client)


def test_other_record_types_of_a_known_name_are_forwarded_but_never_deny_it(node):
    with bound(node.host, 53, SOCK_DGRAM, "127.0.0.53") as server, connected(node, 1) as client:
        for flags in (0x8580, 0x8183):
            client.send(query("tasks.cache", TXT))
            server.sendto(query("tasks.cache", TXT, flags), server.recvfrom(512)[1])
            assert parsed(client.recv(512)) == Response(NOERROR, [])
        for message in (query("tasks.cache", AAAA), query("cache", TXT)):
            assert ask(node, 1, message) == Response(NOERROR, [])
        assert not has_mail(server)


def test_a_query_over_tcp_is_forwarded_over_tcp(node):
    answer = framed(query("pay.example", flags=0x8180))
    with (
        bound(node.host, 53, address="127.0.0.54") as second,
        connected(node, 1, SOCK_STREAM) as client,
    ):
        second.listen()
        client.send(framed(query("pay.example")))
        with second.accept()[0] as upstream:
            assert upstream.recv(512) == framed(query("pay.example"))
            upstream.send(answer)
        assert client.recv(512) == answer


def test_a_malformed_query_gets_an_error_or_is_dropped(node):
    good = query("cache")
    for message, code in [
        (good[:-3], FORMERR),
        (good[:12] + b"\xc0\x0c" + good[-4:], FORMERR),  # The name points at itself.
        (good[:4] + b"\xff" * 8 + good[12:], FORMERR),
        (query("example", flags=0x2800), NOTIMP),  # An update.
        (query("example", AXFR), REFUSED),
    ]:
        assert ask(node, 1, message) == Response(code, [])
    with connected(node, 1, SOCK_STREAM) as client:
        client.send(b"\xff\xff")
        assert client.recv(512) == b""
    with connected(node, 1) as client:
        for message in (b"", good[:11], query("web", flags=0x8180), good):
            client.send(message)
        assert parsed(client.recv(512)).records == [CACHE]
        rng = random.Random(1)
        for _ in range(300):
            damaged = bytearray(rng.choice([good, query("1.1.199.10.in-addr.arpa", PTR)]))
            damaged[rng.randrange(3, len(damaged))] = rng.randrange(256)
            client.send(damaged)
            assert client.recv(512)[:2] == good[:2]


def test_a_flood_is_bounded_and_leaves_other_replicas_alone(node):
    (flooded,) = processes(node, 1)
    idle_descriptors = flooded.num_fds()
    with contextlib.ExitStack() as opened:
        silent = opened.enter_context(bound(node.host, 53, SOCK_DGRAM))
        flood = opened.enter_context(connected(node, 1))
        for _ in range(100):
            opened.enter_context(connected(node, 1, SOCK_STREAM))
        for _ in range(20):
            for _ in range(50):
                flood.send(query("flood.example"))
            assert ask(node, 1, query("cache")).records == [CACHE]
        assert flooded.num_fds() <= idle_descriptors + 128 + 64 + 1
        flooded.suspend()  # The worst that a flood can do to a resolver.
        opened.callback(flooded.resume)
        while has_mail(silent):
            silent.recv(512)
        assert ask(node, 2, query("web"), SOCK_STREAM).records == [WEB]
        opened.enter_context(connected(node, 2)).send(query("pay.example"))
        assert silent.recv(512) == query("pay.example")


def test_a_resolver_is_unprivileged_and_lives_as_long_as_its_replica(node):
    (first,) = processes(node, 1)
    assert 0 not in (*first.uids(), *first.gids())
    assert node.places.names_folder(1).samefile(f"/proc/{first.pid}/root")
    assert first.environ() == {}
    node.restart()
    assert processes(node, 1) == [first]
    first.kill()
    eventually(
        lambda: node.again() and {*processes(node, 1)} - {first},
        within=PATIENCE,
        what="a new resolver runs",
    )
    assert ask(node, 1, query("cache")).records == [CACHE]
    node.apply([2], {"shop": [2]})
    assert ask(node, 2, query("web")).records == []
    eventually(lambda: not processes(node, 1), within=PATIENCE, what="the resolver exits")


def test_a_replica_runs_with_its_hosts_file_until_its_resolver_can_start(empty_node, monkeypatch):
    node, settings = empty_node, empty_node.places.replica_etc(1) / "resolv.conf"
    monkeypatch.setattr(names, "_RETRY_SECS", 0)
    with monkeypatch.context() as broken:
        broken.setenv(guard_program.VARIABLE, "/bin/false")
        assert [*node.again().attached] == [1, 2, 3]
        with pytest.raises(OSError, match="exit code 1"), kernel.inside(node.host):
            resolver.try_out()
    assert f"{CACHE} cache" in node.places.hosts_file(1).read_text()
    assert settings.read_text().split() == ["nameserver", node.node["host"]]
    with kernel.inside(node.host):
        resolver.try_out()
    node.again()
    assert settings.read_text().startswith("nameserver 127.0.0.11\n")
    assert ask(node, 1, query("cache")).records == [CACHE]


def test_a_replica_that_0_4_0_started_keeps_its_names(empty_node):
    (hosts := empty_node.places.hosts_file(1)).write_text(f"{WEB} web\n")
    empty_node.again()
    empty_node.restart()
    assert f"{WEB} web\n" in hosts.read_text()
    assert f"{address_of(1)} {socket.gethostname()}" in hosts.read_text()


@pytest.mark.parametrize("starts_with_old_map", [True, False])
def test_a_host_name_resolves_whichever_release_sends_the_map(empty_node, starts_with_old_map):
    old, new = {"fence": 1, "address": address_of(1)}, MAP["replicas"][0]
    for replica in (old, new) if starts_with_old_map else (new, old):
        empty_node.map = {**empty_node.map, "replicas": [replica]}
        empty_node.again()
    empty_node.restart()
    hostname = socket.gethostname() if starts_with_old_map else "web-0"
    assert f"{address_of(1)} {hostname}" in empty_node.places.hosts_file(1).read_text()
