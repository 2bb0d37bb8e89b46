"""The names and the resolvers that a replica in a network gets."""

import os
from types import SimpleNamespace

import pytest

from zlayer_native.replicas.network import name_files
from zlayer_native.replicas.network.loopback import on_loopback

HOST = "10.199.0.1"


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    machine = SimpleNamespace(nodename="cloud.example.com")
    monkeypatch.setattr(name_files, "os", SimpleNamespace(**vars(os) | {"uname": lambda: machine}))
    return machine


@pytest.mark.parametrize(
    ("name", "hosts", "expected"),
    [
        ("cloud", "127.0.1.1 cloud.example.com cloud", {"cloud": HOST, "cloud.example.com": HOST}),
        ("cloud", "127.0.0.1 localhost", {"cloud": HOST}),
        ("cloud", "192.0.2.5 cloud", {"cloud": "192.0.2.5"}),
        ("cloud.example.com", "", {}),  # The node's name servers know it.
    ],
)
def test_the_nodes_name_leads_to_the_node(monkeypatch, machine, name, hosts, expected):
    machine.nodename = name
    monkeypatch.setattr(name_files, "_read", lambda _: hosts)
    replica = {"address": "10.199.0.4", "hostname": "web-0"}
    lines = name_files.NameFiles({"networks": {}}, HOST).hosts(replica, {}).splitlines()
    assert {line.split()[1]: line.split()[0] for line in lines if "cloud" in line} == expected


def test_a_replica_knows_the_names_of_its_own_networks_before_the_machines(monkeypatch):
    of_machine = "127.0.1.1 box\n192.0.2.5 DB nas # files\n\n::1 six\n"
    monkeypatch.setattr(name_files, "_read", lambda _: of_machine)
    names = {"db": "10.199.0.7", "localhost": "10.199.0.8", "a\n1.2.3.4 b": "10.199.0.8"}
    networks = {
        "shop": {"members": ["10.199.0.4"], "names": names},
        "wiki": {"members": ["10.199.0.5"], "names": {"wiki": "10.199.0.9"}},
    }
    files = name_files.NameFiles({"networks": networks}, HOST)
    lines = files.hosts({"address": "10.199.0.4"}, {}).splitlines()
    assert [line for line in lines[2:] if not line.startswith("10.199.0.4 ")] == [
        "10.199.0.7 db",
        f"{HOST} host.docker.internal",
        "192.0.2.5 nas",
    ]


def test_the_host_name_comes_first_and_the_machine_hides_no_peer(monkeypatch):
    monkeypatch.setattr(name_files, "_read", lambda _: "192.0.2.5 broker\n")
    shop = {"members": ["10.199.0.4"], "names": {"MyCache": "10.199.0.7"}, "hosts": {"broker": []}}
    replica = {"address": "10.199.0.4", "hostname": "redis", "own_names": ["MyCache"]}
    text = name_files.NameFiles({"networks": {"shop": shop}}, HOST).hosts(replica, {})
    assert text.splitlines()[2:] == [
        "10.199.0.4 redis",
        "10.199.0.4 MyCache mycache",
        f"{HOST} host.docker.internal",
    ]


def test_the_resolver_forwards_to_all_of_the_nodes_servers(monkeypatch):
    servers = ("127.0.0.53", "::1", "fe80::1%lo", "fe80::2%gone")
    settings = "".join(f"nameserver {server}\n" for server in servers) + "search lan\n"
    monkeypatch.setattr(name_files, "_read", lambda _: settings)
    files = name_files.NameFiles({"networks": {}}, HOST)
    assert files.upstreams.split() == ["127.0.0.53:53", "[::1]:53", "[fe80::1%1]:53"]
    assert files.resolv_conf == "nameserver 127.0.0.11\nsearch lan\noptions ndots:0\n"


@pytest.mark.parametrize(
    ("own", "expected", "local"),
    [
        ("nameserver ::1\nnameserver 192.0.2.1\nsearch lan", "192.0.2.1\nsearch lan", None),
        ("# stub\nnameserver 127.0.0.53\n", "192.0.2.53", None),
        ("nameserver\t127.0.1.1\r\n", HOST, "127.0.1.1"),
        ("", HOST, "127.0.0.1"),
    ],
)
def test_no_resolver_is_on_the_replicas_own_loopback(monkeypatch, own, expected, local):
    files = {"/etc/resolv.conf": own, name_files._BEHIND_STUB: "nameserver 192.0.2.53\n"}
    monkeypatch.setattr(name_files, "_read", files.get)
    assert name_files.resolver_text(HOST) == (f"nameserver {expected}\n", local)


def test_a_mounted_file_is_changed_in_place(tmp_path):
    name_files.rewrite(file := tmp_path / "hosts", "a long line\n")
    with file.open() as mounted:
        name_files.rewrite(file, "short\n")
        assert mounted.read().split() == ["short"]


def test_servers_on_the_loopback_are_recognised():
    servers = ["https://localhost:1", "127.0.0.2:2", "[::]:3", "192.0.2.1:4", "localhost.lan:5"]
    expected = [("127.0.0.1", 1), ("127.0.0.2", 2), ("127.0.0.1", 3), None, None]
    assert [*map(on_loopback, servers)] == expected
