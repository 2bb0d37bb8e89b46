"""A route to replicas in a network, through Traefik on a node that has none of them."""

import socket

import pytest

from tests.cluster.network.site import MARKS, Site, running_site, serving
from tests.cluster.network.traffic import reachable, wait_answer
from tests.patience import PATIENCE
from tests.requirements import require

pytestmark = [*MARKS, pytest.mark.slow]


def test_the_ingress_reaches_the_port_of_a_route_and_no_other() -> None:
    require(by="test-application-setup", traefik="traefik")
    with running_site(edge=1, a=2) as site:
        token = site.cli("api-token", "create", "ingress", "--scope", "monitor")
        site.api.secrets.put("ingress-token", token.strip())
        file = site.root / "ingress.yaml"
        file.write_text(site.cli("ingress", "print", "--select", "at=edge"))
        site.api.apply(file)
        private = site.service("db", select="at=a")
        for text in ("first", "second"):
            site.service(
                "web",
                exec=["sh", "-c", f"httpd -p 81; {serving(text)[-1]}"],
                select="at=a",
                ports={"http": 80, "admin": 81},
                health={"http": "/", "port": "http"},
                route={"host": "shop.example.com"},
            )
            with site.outside():
                wait_answer(text, site.address("edge"), 80, Host="shop.example.com")
        routed = site.api.services.get("web").replicas[-1].address
        targets = {(routed, 80), (routed, 81), (private.address, 80)}
        with site.within(private):
            assert reachable(targets, targets) == targets
        for name in site.hosts:
            with site.on(name):
                assert reachable(targets, {(routed, 80)}) == {(routed, 80)}
            with site.routed_through(name), site.outside():
                assert not reachable(targets, set())
        _connect_ahead_of_the_map(site)
        site.remove("web", "db", "ingress")
        site.wait_tidy()


def _connect_ahead_of_the_map(site: Site) -> None:
    """Traefik may learn of a replica before its node's worker does. Its attempt must last."""
    worker = site.servers.started_workers["edge"]
    worker.pause()
    replicas = site.api.services.wait(site.api.services.scale("web", 2), PATIENCE).replicas
    with site.on("edge"), socket.socket() as attempt:
        attempt.setblocking(False)
        attempt.connect_ex((replicas[-1].address, 80))
        worker.resume()
        attempt.settimeout(PATIENCE)
        attempt.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert b" 200 " in attempt.recv(100)
