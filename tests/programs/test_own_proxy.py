"""Follows examples/own-proxy/README.md on six machines, with the page's own commands and files."""

import contextlib
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section
from tests.cluster.support.namespaces import Network, address, why_not
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1200)]

_PAGE = "../examples/own-proxy/README.md"
_FILES = Path(__file__).parents[2] / "examples" / "own-proxy"
_WHEELS = Path(__file__).parents[2] / "target" / "programs" / "wheels"
_SET_UP = "test-application-setup"


@pytest.fixture
def machines(root: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Machine]]:
    """The page's machines, each with a copy of its files."""
    require(ip="iproute2", unshare="util-linux", hostname="hostname", curl="curl")
    require(
        by=_SET_UP,
        **{name: name for name in ("dnsmasq", "haproxy", "nginx", "redis-server", "prometheus")},
    )
    assert _WHEELS.is_dir(), f"there are no wheels; `make {_SET_UP}` downloads them"
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    monkeypatch.setenv("ZLAYER_CLUSTER__HEARTBEAT_GRACE", "5m")  # For a busy machine.
    with Network(6) as network, contextlib.ExitStack() as cleanup:
        made = [Machine(network, number, root) for number in network.hosts]
        for machine in made:
            cleanup.callback(machine.print_log)
            cleanup.callback(machine.power_off)
            shutil.copytree(_FILES, machine.home, dirs_exist_ok=True)
            for path in filter(Path.is_file, machine.home.iterdir()):
                path.write_text(path.read_text().replace("10.0.0.1", address(1)))
        yield made


def _commands(heading: str, block: int = 0) -> list[str]:
    return Section(_PAGE, heading).commands(block)


def _follow(machine: Machine, heading: str, block: int = 0) -> str:
    """Runs a block of the page; returns what its last command in the foreground printed."""
    printed = ""
    for line in _commands(heading, block):
        if line.endswith(" &"):
            machine.start(line.removesuffix(" &"))
        else:
            printed = machine.run(line, "sesame42\n" if "secret put" in line else None).stdout
    return printed


def _join(worker: Machine) -> None:
    """Starts a worker with the page's name server, and a folder of wheels as its index."""
    index = worker.path(".config/uv/uv.toml")
    index.parent.mkdir(parents=True)
    index.write_text(f'no-index = true\nfind-links = ["{_WHEELS}"]\n')
    line = Section(_PAGE, "Start the cluster").quote("nameserver 127.0.0.1")
    worker.path("resolv.conf").write_text(line + "\n")
    resolver, join = _commands("Start the cluster", 1)
    mount = "mount --bind resolv.conf /etc/resolv.conf"  # In the worker's own mount namespace.
    worker.run(f"sh -c '{mount} && exec {resolver} --pid-file'")
    worker.start(f"sh -c '{mount} && exec {join.removesuffix(' &')}'")


def _check_proxies(desk: Machine, greeting: str, visits: list[int]) -> None:
    """Each proxy reaches all three replicas; adds the numbers of the visits to `visits`."""
    for curl in _commands("Add a proxy", 2):
        slots = set()

        def reaches_all(curl=curl, slots=slots) -> bool:
            done = desk.attempt(curl)
            if done.returncode == 0:
                answer = json.loads(done.stdout)
                assert answer["greeting"] == greeting
                visits.append(answer["visit"])
                slots.add(answer["slot"])
            return len(slots) == 3

        eventually(reaches_all, within=LONG_PATIENCE, what=f"{curl} reaches three replicas")


def _check_scraped(desk: Machine, visits: int) -> None:
    """Prometheus has a series for each endpoint and no other, and they add up to `visits`."""
    endpoints = desk.run(_commands("Deploy", 1)[-1]).stdout.split()
    assert len(endpoints) == 3
    assert {each.partition(":")[0] for each in endpoints} == {address(2), address(3)}
    (query,) = _commands("Scrape the replicas", 1)

    def is_complete() -> bool:
        done = desk.attempt(query)
        series = json.loads(done.stdout)["data"]["result"] if done.returncode == 0 else []
        counts = {each["metric"]["instance"]: int(each["value"][1]) for each in series}
        return counts.keys() == set(endpoints) and sum(counts.values()) == visits

    eventually(
        is_complete, within=LONG_PATIENCE, what=f"Prometheus has {visits} visits of {endpoints}"
    )


def test_the_own_proxy_example_works_as_written(machines: list[Machine]) -> None:
    server, *workers, proxy, monitoring, desk = machines
    assert (_FILES / "shop.yaml").read_text() in Section(_PAGE, "Deploy").text

    _follow(server, "Start the cluster")
    for machine, token in ((desk, "operator"), (proxy, "monitor"), (monitoring, "monitor")):
        server.copy(f"{token}.token", machine)
        server.copy("ca.pem", machine)
    for worker in workers:
        server.copy("workers.token", worker)
        _join(worker)
    _follow(desk, "Connect")
    nodes = _commands("Connect")[-1]
    eventually(
        lambda: desk.run(nodes).stdout.count("Ready") == 2, within=LONG_PATIENCE, what="workers"
    )

    _follow(desk, "Deploy")
    _follow(desk, "Deploy", 1)
    proxy.path("lib/nginx").mkdir()  # As Debian's package does.
    _follow(proxy, "Add a proxy")
    _follow(proxy, "Add a proxy", 1)
    _follow(monitoring, "Scrape the replicas")
    before, after = [], []
    _check_proxies(desk, "Hello", before)
    _check_scraped(desk, len(before))

    _follow(desk, "Update")
    _check_proxies(desk, "Welcome", after)
    _check_scraped(desk, len(after))
    visits = before + after
    assert visits == list(range(1, len(visits) + 1)), "all replicas count in one Redis"

    _follow(desk, "Clean up")
