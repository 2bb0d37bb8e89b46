"""A private network beside the host's, in turns: rates, a start, and memory.

Rates are those of `redis-benchmark` in a replica's namespace, over those from its node to the same
Redis on the host's network. A start is timed from the request until the program has made a file,
beside `podman run` with its default bridge and with `--network host`. Memory is what an idle
replica takes in the kernel and in our processes, with a network and without.

With `--release`, requests and starts are compared with those of an earlier release instead, and
the only memory that is measured is that of the resolvers.

All machines are network namespaces. Prints one JSON object of medians; the exit code is 1 if a bar
is missed. Needs root and `make test-programs-setup`.
"""

import argparse
import contextlib
import functools
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from tests.builds import RELEASES, release  # noqa: E402
from tests.cluster.network.boot import Boot  # noqa: E402
from tests.cluster.network.images import push_redis  # noqa: E402
from tests.cluster.network.site import Site, running_site  # noqa: E402

RATE_RATIO_MIN, START_RATIO_MAX, NETWORK_MIB_MAX = 0.8, 0.6, 1.0
RESOLVER_MIB_MAX = 0.5
#: The bars for the rate of requests and the time of a start, over those of an earlier release.
RELEASE_RATE_MIN, RELEASE_START_MAX = 0.95, 1.2
#: The options of `redis-benchmark` for each load, and its share of `--requests`.
LOADS = {
    "requests": (["-t", "get", "-c", "16"], 1.0),
    "connections": (["-t", "ping_mbulk", "-c", "4", "-k", "0"], 0.05),
    "mib": (["-t", "set", "-c", "1", "-d", str(2**20)], 0.002),
}
_KERNEL_MEMORY = ("Slab", "Percpu", "VmallocUsed", "PageTables", "Shmem")
_IDLE = {"exec": ["sleep", "600"], "select": "at=a"}
Place = Callable[[], contextlib.AbstractContextManager[None]]


def in_turns(rounds: int, measures: Mapping[str, Callable[[], float]]) -> dict[str, float]:
    """Return the median of each measure. Every other round runs them backwards."""
    found: dict[str, list[float]] = {name: [] for name in measures}
    for number in range(rounds):
        for name in list(measures)[:: -1 if number % 2 else 1]:
            found[name].append(measures[name]())
    return {name: statistics.median(values) for name, values in found.items()}


def timed(marks: Path, begin: Callable[[], object]) -> float:
    """Return the milliseconds from `begin` until a program has made the file `up` in `marks`."""
    marks.mkdir(exist_ok=True)
    marks.chmod(0o777)
    (mark := marks / "up").unlink(missing_ok=True)
    began = time.time()
    begin()
    wait(mark.exists, "the program has not run")
    return 1000 * (mark.stat().st_mtime - began)


def start_ms(site: Site, node: str, network: str | None) -> float:
    """Time the start of one replica, and remove it again."""
    marks = site.root / "marks"
    keys = {"volumes": {"m": {"host": str(marks), "at": "/m"}}, "select": f"at={node}"}
    command = ["sh", "-c", ": >/m/up; exec sleep 600"]
    took = timed(marks, lambda: site.declare("timed", exec=command, network=network, **keys))
    site.remove("timed")
    site.wait_tidy("b")
    return took


def starts(site: Site, rounds: int) -> dict[str, float]:
    """Time starts on a node that has a network already, and the first one on a node without."""
    marks, state = site.root / "marks", site.root / "podman"
    state.mkdir()
    mounts = {"/var/lib": state}
    if (unified := Path("/sys/fs/cgroup/unified")).exists():
        mounts["/sys/fs/cgroup"] = unified  # crun refuses both versions of cgroups together.
    podman = "podman --storage-driver=overlay --events-backend=none --cgroup-manager=cgroupfs"
    image = site.box.partition("@")[0]

    ours = functools.partial(start_ms, site)

    def theirs(options: str) -> float:
        # Its default limits may exceed the machine's.
        options += f" --cgroups=disabled --ulimit=nofile=1024 --ulimit=nproc=1024 -v={marks}:/m"
        return timed(
            marks, lambda: boot.sh(f"{podman} run --rm {options} {image} sh -c ': >/m/up'")
        )

    measures = {
        "start_ms": lambda: ours("a", "shop"),
        "podman_start_ms": lambda: theirs(""),
        "first_start_ms": lambda: ours("b", "other"),
        "podman_host_start_ms": lambda: theirs("--network=host"),
        "host_start_ms": lambda: ours("a", None),
    }
    boot = Boot(site.network, site.outsider, mounts)
    try:
        boot.sh(f"{podman} pull --tls-verify=false {image}")
        in_turns(1, measures)  # Fills the caches, and makes Podman's bridge.
        result = in_turns(rounds, measures)
    finally:
        boot.sh("for name in cni-podman0 podman0; do ip link delete $name || true; done")
        boot.power_off()
    return result | {
        "start_ratio": result["start_ms"] / result["podman_start_ms"],
        "first_start_ratio": result["first_start_ms"] / result["podman_start_ms"],
        "start_ratio_to_podman_host": result["start_ms"] / result["podman_host_start_ms"],
    }


def memory(site: Site, replicas: int) -> dict[str, float]:
    """Measure the growth for each idle replica. The kernel's share is that of the whole machine."""

    def used_mib() -> float:
        time.sleep(1)  # The kernel frees with a delay.
        rows = dict(line.split(":") for line in Path("/proc/meminfo").read_text().splitlines())
        total = sum(int(rows[name].split()[0]) for name in _KERNEL_MEMORY) * 1024
        for process in site.boots["a"].processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                total += process.memory_full_info().pss * (process.name() != "sleep")
        return total / 2**20

    # Nothing is removed in between, or the next batch would reuse its memory. The first batch pays
    # for what is needed only once.
    batches, levels = {"warm": "shop", "host": None, "private": "shop"}, []
    for name, network in batches.items():
        site.service(name, network=network, replicas=replicas, **_IDLE)
        levels.append(used_mib())
    site.remove(*batches)
    host, private = ((levels[at + 1] - levels[at]) / replicas for at in (0, 1))
    return {"replica_mib": private, "host_replica_mib": host, "network_mib": private - host}


def resolver_mib(site: Site, replicas: int) -> float:
    """Measure the mean memory of the resolvers of a node, with their page tables and files."""
    command = ["sh", "-c", "nslookup tasks.asking; nslookup outside.test; exec sleep 600"]
    site.service("asking", replicas=replicas, **_IDLE | {"exec": command})
    sizes = []
    for process in site.boots["a"].processes():
        with contextlib.suppress(psutil.NoSuchProcess):
            if process.name() == "zlayer-resolver":
                status = Path(f"/proc/{process.pid}/status").read_text()
                page_tables = int(status.partition("VmPTE:")[2].split()[0]) * 1024
                files = Path(f"/proc/{process.pid}/root").rglob("*")
                stored = sum(file.stat().st_blocks * 512 for file in files)
                sizes.append(process.memory_full_info().pss + page_tables + stored)
    site.remove("asking")
    return statistics.mean(sizes) / 2**20


def rate(load: str, requests: int, place: Place, host: str) -> float:
    """Return the operations per second of one run of a load."""
    options, share = LOADS[load]
    command = ["redis-benchmark", "--csv", "-h", host, "-n", str(int(requests * share) + 4)]
    with place():
        done = subprocess.run([*command, *options], capture_output=True, check=True, timeout=60)
    return float(done.stdout.splitlines()[-1].split(b",")[1].strip(b'"'))


def redis_paths(site: Site) -> dict[str, tuple[Place, str]]:
    """Start Redis everywhere; return the client's place and the server's address for each path."""
    with site.outside():
        image = site.pinned(push_redis(site.registry))
    keys = {"image": image, "exec": None, "ports": {"redis": 6379}, "health": {"tcp": True}}
    for node in site.hosts:
        site.service(f"host-{node}", network=None, select=f"at={node}", **keys)
        site.service(f"redis-{node}", select=f"at={node}", **keys)
    in_replica = functools.partial(site.within, site.api.services.get("client").replicas[0])
    on_node = functools.partial(site.on, "a")

    def resolved(name: str) -> str:
        ask = f"echo QUIT | nc {name} 6379"
        wait(lambda: site.sh("client", ask) == "+OK", f"{name} has not answered")
        return site.sh("client", f"grep -w {name} /etc/hosts").split()[0]

    return {
        "host_same_node": (on_node, site.address("a")),
        "same_node": (in_replica, resolved("redis-a")),
        "host_across": (on_node, site.address("b")),
        "outwards": (in_replica, site.address("b")),
        "across": (in_replica, resolved("redis-b")),
    }


def rates(site: Site, rounds: int, requests: int) -> dict[str, float]:
    """Measure each load from the node a: to itself, out of the network to b, and in it to b."""
    paths = redis_paths(site)
    baselines = {"same_node": "host_same_node", "outwards": "host_across", "across": "host_across"}
    result = {}
    for load in LOADS:
        found = in_turns(
            rounds, {name: functools.partial(rate, load, requests, *paths[name]) for name in paths}
        )
        result |= {f"{name}_{load}_per_s": value for name, value in found.items()}
        result |= {
            f"{name}_{load}_ratio": found[name] / found[baselines[name]] for name in baselines
        }
    return result


def beside_release(options: argparse.Namespace) -> dict[str, float]:
    """Return this build's start times and request rates over a release's, and its DNS memory."""

    def ratio(rounds: int, measures: Mapping[str, Callable[[], float]]) -> float:
        in_turns(1, measures)  # Fills the caches.
        medians = in_turns(rounds, measures)
        return medians["new"] / medians["old"]

    program, result = release(options.release).zlayerd, {}
    with running_site(a=1, b=2) as new, running_site(program=program, a=1, b=2) as old:
        sites = {"new": new, "old": old}
        for site in sites.values():
            site.service("client", **_IDLE)
        for name, place in (("start", ("a", "shop")), ("first_start", ("b", "other"))):
            measures = {build: functools.partial(start_ms, sites[build], *place) for build in sites}
            result[f"{name}_ratio"] = ratio(options.starts, measures)
        paths = {build: redis_paths(site) for build, site in sites.items()}
        measure = functools.partial(rate, "requests", options.requests)
        for name in ("same_node", "outwards", "across"):
            measures = {build: functools.partial(measure, *paths[build][name]) for build in sites}
            result[f"{name}_requests_ratio"] = ratio(options.rounds, measures)
        result["resolver_mib"] = resolver_mib(new, options.resolvers)
    return result


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--starts", type=int, default=15, help="rounds of starts, with --release")
    parser.add_argument("--requests", type=int, default=25_000, help="of each path in a round")
    parser.add_argument("--replicas", type=int, default=20, help="for the memory")
    parser.add_argument("--release", choices=RELEASES, help="compare with this release")
    parser.add_argument("--resolvers", type=int, default=100, help="for the memory of DNS")
    options = parser.parse_args()
    os.environ["PATH"] += f":{ROOT}/target/programs/bin"
    if options.release:
        with contextlib.redirect_stdout(sys.stderr):
            result = beside_release(options)
        print(json.dumps({key: round(value, 3) for key, value in result.items()}))
        sys.exit(
            max(result["start_ratio"], result["first_start_ratio"]) > RELEASE_START_MAX
            or min(result[key] for key in result if "requests" in key) < RELEASE_RATE_MIN
            or result["resolver_mib"] > RESOLVER_MIB_MAX
        )
    with contextlib.redirect_stdout(sys.stderr), running_site(a=1, b=2) as site:
        site.service("client", **_IDLE)
        result = starts(site, options.rounds)
        result |= memory(site, options.replicas)
        result["resolver_mib"] = resolver_mib(site, options.resolvers)
        result |= rates(site, options.rounds, options.requests)
        is_go = any(name.startswith("wireguard") for name in site.boots["a"].names())
    rounded = {key: round(value, 3) for key, value in result.items()}
    print(json.dumps({"tunnel": "wireguard-go" if is_go else "kernel", **rounded}))
    sys.exit(
        result["same_node_requests_ratio"] < RATE_RATIO_MIN
        or result["start_ratio"] > START_RATIO_MAX
        or result["network_mib"] > NETWORK_MIB_MAX
        or result["resolver_mib"] > RESOLVER_MIB_MAX
    )


if __name__ == "__main__":
    main()
