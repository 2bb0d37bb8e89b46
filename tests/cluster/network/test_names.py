"""Real programs on three nodes find the names that they would find under Docker."""

import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.containers.registry import busybox, with_libraries
from tests.cluster.network.images import push_nginx, push_redis
from tests.cluster.network.site import MARKS, Site, running_site
from tests.cluster.network.traffic import Visitors
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.requirements import require

pytestmark = MARKS

COMPILERS = {"glibc": ["cc"], "musl": ["musl-gcc", "-static"]}


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    programs = {"nginx": "nginx", "redis-server": "redis-server", "musl-gcc": "musl-tools"}
    require(by="test-programs-setup", **programs)
    with running_site(a=1, b=2, c=3) as running:
        running.service("client", select="at=c")
        yield running


def wait_output(site: Site, target: str, script: str, expected: str) -> None:
    """Waits until a script prints this, since each node learns of a new replica on its own."""
    eventually(
        lambda: site.sh(target, script) == expected,
        within=PATIENCE,
        what=lambda: f"{script} prints {site.sh(target, script)}",
    )


@pytest.mark.parametrize("libc", COMPILERS)
def test_an_announced_host_name_leads_to_its_replica(site: Site, tmp_path: Path, libc: str) -> None:
    program, source = tmp_path / "announce", Path(__file__).with_name("announce.c")
    subprocess.run([*COMPILERS[libc], "-o", program, source], check=True)
    with site.outside():
        image = site.pinned(site.registry.push(f"{libc}:1", busybox(), with_libraries(program)))
    site.service(libc, image=image, exec=["announce"], replicas=3, aliases=[f"My-{libc}"])
    assert {replica.node for replica in site.api.services.get(libc).replicas} == {"a", "b", "c"}
    names = [site.sh(f"{libc}.{slot}", "hostname") for slot in range(3)]
    assert len({*names, socket.gethostname()}) == 4
    ask_all = "; ".join(f"announce {name}" for name in names)
    for slot, name in enumerate(names):
        wait_output(site, f"{libc}.{slot}", ask_all, "\n".join(names))
        own = f"announce {libc}; announce mY-{libc}; cat /etc/hostname; echo $HOSTNAME"
        assert site.sh(f"{libc}.{slot}", own).split() == [name] * 4
    assert site.sh(f"{libc}.0", f"announce tasks.{libc}") in names


def test_redis_binds_and_probes_its_services_name(site: Site) -> None:
    with site.outside():
        image = site.pinned(push_redis(site.registry))
    command = ["redis-server", "--bind", "cache", "--protected-mode", "no", "--save", ""]
    probe = {"exec": ["redis-cli", "-h", "cache", "ping"]}
    site.service("cache", image=image, exec=command, health=probe, select="at=a")
    wait_output(site, "client", "echo QUIT | nc cache 6379", "+OK")


def test_a_new_volume_gets_its_slots_host_name_until_the_key_is_set(site: Site) -> None:
    keys = {"volumes": {"data": {"at": "/data"}}, "select": "at=b"}
    site.service("queue", **keys)
    assert re.fullmatch("queue-0-[0-9a-f]{6}", site.sh("queue", "hostname"))
    site.service("queue", hostname="rabbit", accept_volumes=["data"], **keys)
    assert site.sh("queue", "hostname") == "rabbit"
    wait_output(site, "client", "wget -qO- http://rabbit", "queue")


def test_nginx_resolves_names_while_every_daemon_restarts(site: Site) -> None:
    with site.outside():
        image = site.pinned(push_nginx(site.registry))
    # The variable makes nginx resolve the name for requests, instead of once at its start.
    directives = "resolver 127.0.0.11; set $backend api; proxy_pass http://$backend"
    keys = {"image": image, "exec": None, "env": {"ANSWER": directives}, "publish": ["8080:80"]}
    site.service("proxy", select="at=a", **keys)
    site.service("api", select="at=b")
    wait_output(site, "client", "wget -qO- http://proxy", "api")
    with site.outside():
        visitors = Visitors(site.address("a"), 8080)
    with visitors:
        for name, how in (("a", signal.SIGKILL), ("b", signal.SIGUSR2), ("c", signal.SIGUSR2)):
            site.restart_worker(name, how)
        site.servers[1].kill()
        visitors.go_on(3)  # Longer than nginx caches an answer.
        site.servers.restart(site.servers[1])
        site.servers.wait_settled()
    assert [*visitors.counts()] == ["api"]
