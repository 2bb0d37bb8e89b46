"""False suspects under packet loss, and the time until a dead host is Suspect; needs root.

A server, a swarm of workers and a few real workers are hosts of a network of their own. The swarm's
host drops a share of the packets in each direction. Meanwhile each real worker is cut off once.
Prints one JSON object.
"""

import argparse
import json
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.cluster.support.namespaces import Network, address, why_not  # noqa: E402
from tests.cluster.support.servers import OneServer, servers  # noqa: E402
from tests.cluster.support.swarm import Swarm  # noqa: E402
from tests.harness import ZLAYERD, eventually  # noqa: E402 - after the path is set

SERVER, SWARM = 1, 2
#: Longest time between two keepalive probes, in the largest fleets. Cuts are spread over it.
PROBE_CYCLE_SECS = 7.5
#: Time between two checks for a pause of the machine.
PAUSE_CHECK_SECS = 0.1
#: Dropped on arrival at each end: a sender's kernel would notice a drop of its own, and repeat it.
LOSS = """
table inet loss {{
    chain arriving {{
        type filter hook input priority 0
        {match} numgen random mod 10000 < {share} counter drop
    }}
}}
"""


def drop(network: Network, host: int, match: str, percent: float) -> None:
    """Have a host drop a share of the arriving packets that match."""
    rules = LOSS.format(match=match, share=round(percent * 100))
    subprocess.run(network.program(host, ["nft", "-f", "-"]), input=rules, text=True, check=True)


def dropped(network: Network, host: int) -> int:
    """Return how many packets a host has dropped."""
    listed = subprocess.check_output(network.program(host, ["nft", "list", "ruleset"]), text=True)
    return int(listed.split("packets ")[1].split()[0])


def cut_off(server: OneServer, network: Network, hosts: dict[str, int]) -> list[float]:
    """Cut each real worker off at a random time; return the seconds until each is Suspect."""
    after, began = server.revision(), dict[str, float]()
    start = time.monotonic() + 2
    times = sorted(start + random.uniform(0, PROBE_CYCLE_SECS) for _ in hosts)
    for at, (name, host) in zip(times, hosts.items(), strict=True):
        time.sleep(max(0, at - time.monotonic()))
        began[name] = time.time()
        network.split([host], [SERVER])

    def suspects() -> dict[str, float]:
        events = (one for one in server.events(after) if one["kind"] == "suspect")
        return {one["node_name"]: one["at_ms"] / 1000 for one in events}

    eventually(lambda: suspects().keys() >= hosts.keys(), within=60, what="all are Suspect")
    network.heal()
    return [round(at - began[name], 2) for name, at in suspects().items() if name in hosts]


def longest_pause(until: float) -> float:
    """Sleep until a monotonic time; return the most seconds by which a wake-up was late.

    The kernel times its keepalive probes instead of counting them. If the whole machine stands
    still for 5 s, a single lost probe therefore ends a connection.
    """
    longest = 0.0
    while (before := time.monotonic()) < until:
        time.sleep(PAUSE_CHECK_SECS)
        longest = max(longest, time.monotonic() - before - PAUSE_CHECK_SECS)
    return round(longest, 2)


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=1000, help="workers of the swarm")
    parser.add_argument("--seconds", type=float, default=60, help="duration of the loss")
    parser.add_argument("--percent", type=float, default=2, help="loss in each direction")
    parser.add_argument("--cuts", type=int, default=5, help="real workers that are cut off")
    args = parser.parse_args()
    if problem := why_not():
        raise SystemExit(problem)
    real = {f"real-{number}": SWARM + number for number in range(1, args.cuts + 1)}
    total = args.workers + args.cuts
    with (
        tempfile.TemporaryDirectory() as root,
        Network(SWARM + args.cuts) as network,
        servers(Path(root), 1, network, real_times=True) as running,
    ):
        server, token = running[SERVER], running.token(uses=total)
        for name, host in real.items():
            running.start_worker(name, token, program=network.program(host, ZLAYERD))
        line = token.read_text().strip()
        with Swarm(running, args.workers, line, network.program(SWARM, [])) as swarm:
            eventually(
                lambda: server.status()["workers"]["Ready"] == total,
                within=600,
                what="all workers are Ready",
            )
            after, began, end = server.revision(), time.time(), time.monotonic() + args.seconds
            drop(network, SWARM, "", args.percent)
            drop(network, SERVER, f"ip saddr {address(SWARM)}", args.percent)
            gone = cut_off(server, network, real)
            pause = longest_pause(end)
            swarm.check()
            events = [one for one in server.events(after) if one["kind"] == "suspect"]
            false = [one for one in events if one["node_name"] not in real]
            lost = dropped(network, SERVER) + dropped(network, SWARM)
    result = {
        **vars(args),
        "packets_dropped": lost,
        "false_suspects": len(false),
        "their_causes": [
            f"at {one['at_ms'] / 1000 - began:.1f} s: {one['detail']}" for one in false[:50]
        ],
        "longest_pause_s": pause,
        "host_gone_s": gone,
        "host_gone_median_s": statistics.median(gone) if gone else None,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main()
