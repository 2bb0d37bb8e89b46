"""Releases and drains under 100 requests a second, while a node can't follow them."""

import contextlib
import re
import shlex
import signal
from collections.abc import Iterator

import pytest

from tests.cluster.network.site import MARKS, Site, running_site, serving
from tests.cluster.network.traffic import Visitors, wait_answer
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = MARKS

API = {
    "select": "at in (b,c)",
    "ports": {"http": 80},
    "health": {"http": "/"},
    "stop": {"timeout": "1s"},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Site]:
    with running_site(a=2, b=3, c=4) as site:
        site.service("front", select="at=a")
        yield site


@pytest.fixture
def site(cluster: Site) -> Iterator[Site]:
    """The cluster with `api` on node b."""
    cluster.api.cordon("c")
    cluster.service("api", **API)
    cluster.api.uncordon("c")
    yield cluster
    cluster.remove("api")
    cluster.api.undrain("b")


@contextlib.contextmanager
def visited(site: Site) -> Iterator[Visitors]:
    """No request from `front` to `api` fails in the block."""
    address = site.address_in_hosts("front", "api")
    with site.within(site.api.services.get("front").replicas[0]):
        wait_answer("api", address, 80)
        visitors = Visitors(address, 80)
    with visitors:
        yield visitors
        visitors.go_on(1)
    assert visitors.counts().keys() <= {"api", "new"}, visitors.counts()


@contextlib.contextmanager
def daemon_down(site: Site) -> Iterator[str]:
    site.servers.started_workers["a"].kill()
    try:
        yield "node a to load the network map"
    finally:
        site.restart_worker("a", signal.SIGKILL)


@contextlib.contextmanager
def tunnel_blocked(site: Site) -> Iterator[str]:
    chain = "type filter hook input priority 0; meta l4proto udp drop;"
    site.boots["c"].sh(f"nft 'add table ip wall; add chain ip wall in {{ {chain} }}'")
    try:
        yield "the tunnel between nodes (a and c|c and a)"
    finally:
        site.boots["c"].sh("nft delete table ip wall")


def release(site: Site) -> None:
    site.declare("api", **API | {"select": "at=c", "exec": serving("new")})


def drain(site: Site) -> None:
    site.cli("node", "drain", "b", "--keep-serving", "--detach")


def wait_for_reason(site: Site, pattern: str) -> str:
    def reason() -> str:
        return site.api.services.get("api").verdict.reason

    eventually(lambda: re.search(pattern, reason()), within=PATIENCE, what=reason)
    return reason()


def nodes(site: Site) -> list[str]:
    return sorted(replica.node for replica in site.api.services.get("api").replicas)


@pytest.mark.parametrize("fault", [daemon_down, tunnel_blocked])
@pytest.mark.parametrize("change", [release, drain])
def test_a_change_waits_for_the_client_and_no_request_fails(site: Site, change, fault) -> None:
    with visited(site) as visitors:
        with fault(site) as awaited:
            change(site)
            wait_for_reason(site, awaited)
            visitors.go_on(4)  # Longer than a stop takes.
            assert nodes(site) == ["b", "c"]
        eventually(lambda: nodes(site) == ["c"], within=PATIENCE, what="the old replica's stop")


def test_a_drain_prints_its_wait_with_a_command_that_overrides_it(site: Site) -> None:
    with daemon_down(site) as awaited:
        drain(site)
        wait_for_reason(site, awaited)
        late = site.servers[1].cli("node", "drain", "b", "--keep-serving", "--deadline", "8s")
        assert late.returncode == 3
        (command,) = re.findall(f"{awaited}.*`zlayerd (.*?)`", late.stderr)
        site.cli(*shlex.split(command))
        eventually(lambda: nodes(site) == ["c"], within=PATIENCE, what="the old replica's stop")


def test_status_names_a_moved_port_until_the_same_file_is_applied(site: Site) -> None:
    keys = API | {"publish": ["8080:80"]}
    site.service("api", **keys)
    drain(site)
    notice = "published port 8080 moved from node b to node c"
    wait_for_reason(site, f"^{notice}")
    assert notice in site.cli("status", "--check")
    assert notice in site.cli("events")
    site.declare("api", **keys)
    assert notice not in site.cli("status")


def test_a_singleton_waits_for_the_tunnel_to_a_node_outside_its_network(site: Site) -> None:
    site.api.cordon("c")
    site.service("api", **API | {"singleton": True})
    site.api.uncordon("c")
    with tunnel_blocked(site) as awaited, visited(site) as visitors:
        drain(site)
        wait_for_reason(site, awaited)
        visitors.go_on(4)  # Longer than a stop takes.
        assert nodes(site) == ["b"]
    eventually(lambda: nodes(site) == ["c"], within=PATIENCE, what="the move")
