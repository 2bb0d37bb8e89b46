"""A private network is taken over by the daemons of another release."""

import contextlib
import signal
import socket

import psutil
import pytest

from tests.builds import last_release, release
from tests.cluster.network.site import MARKS, Site, running_site
from tests.cluster.network.traffic import Visitors
from tests.harness import ZLAYERD, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.timeout(3600), pytest.mark.slow, *MARKS]

PROBED = {"ports": {"http": 80}, "health": {"http": "/", "every": "1s"}}
DB = {"select": "at=b", "volumes": {"data": {"at": "/data"}}, **PROBED}
HOST_NAME = "cat /proc/sys/kernel/hostname"


def listeners(site: Site) -> set[psutil.Process]:
    """The replicas' web servers, without their children for single requests."""
    found = set()
    for boot in site.boots.values():
        for process in boot.processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                if process.name() == "httpd" and process.parent().name() != "httpd":
                    found.add(process)
    return found


def upgrade(site: Site) -> None:
    server = site.servers[1]
    assert server.process.terminate() == 0
    site.servers.restart(server)
    site.program = ZLAYERD
    for name in site.hosts:
        site.restart_worker(name, signal.SIGUSR2)


def test_replicas_keep_their_processes_connections_and_host_names() -> None:
    old = release(last_release()).zlayerd
    with running_site(program=old, a=2, b=3) as site, contextlib.ExitStack() as sockets:
        web = site.service("web", select="at=a", publish=["8080:80", "8007:7"], **PROBED)
        db = site.service("db", **DB)
        host_name = site.sh("db", HOST_NAME)
        db_address = site.address_in_hosts("web", "db")
        processes = listeners(site)
        assert len(processes) == 2

        def connect(source, destination, target) -> tuple[socket.socket, socket.socket]:
            with target, socket.create_server(("", 7)) as listener, source:
                client = sockets.enter_context(socket.create_connection(destination, PATIENCE))
                server = sockets.enter_context(listener.accept()[0])
            server.settimeout(PATIENCE)
            return client, server

        connections = [
            connect(site.within(web), (db_address, 7), site.within(db)),
            connect(site.outside(), (site.address("a"), 8007), site.within(web)),
            connect(site.within(db), (site.address("a"), 7), site.on("a")),
        ]
        with site.outside(), Visitors(site.address("a"), 8080) as visitors:
            upgrade(site)
            # Each new daemon has applied a map once it has started a replica.
            for node in site.hosts:
                site.service(f"new-{node}", select=f"at={node}", **PROBED)
        assert visitors.counts().keys() == {"web"}
        assert processes < listeners(site)
        for client, server in connections:
            server.sendall(b"?")
            client.sendall(client.recv(1))
            assert server.recv(1) == b"?"
        assert site.sh("web", "wget -qO- http://db http://new-b") == "dbnew-b"
        assert site.sh("new-a", "wget -qO- http://db http://web") == "dbweb"
        sockets.close()

        assert site.service("db", env={"VERSION": "2"}, **DB).fence != db.fence
        assert site.sh("db", HOST_NAME) == host_name
        assert site.sh("new-b", HOST_NAME) != host_name

        site.remove("web", "db", "new-a", "new-b")
        site.wait_tidy()
        assert site.boots["a"].sh("cat /proc/sys/net/ipv4/conf/eth0/forwarding") == "0\n"


def test_resolvers_and_the_forwarding_watcher_work_with_a_newer_and_an_older_daemon() -> None:
    old = release(last_release()).zlayerd
    with running_site(program=old, a=2) as site:

        def wait_resolved(client: str, name: str) -> None:
            eventually(
                lambda: site.sh(client, f"wget -qO- http://tasks.{name} || true") == name,
                within=PATIENCE,
                what=f"{client} resolves tasks.{name}",
            )

        clients = ["first"]
        site.service("first", **PROBED)
        for name, program in (("upgraded", ZLAYERD), ("returned", old)):
            site.program = program
            site.restart_worker("a", signal.SIGUSR2, level=0)
            site.service(name, **PROBED)
            for client in clients:
                wait_resolved(client, name)
            clients.append(name)
            assert sum("forwarding_watcher" in item for item in site.boots["a"].leftovers()) == 1
        site.remove(*clients)
        site.wait_tidy()
