"""Stored bytes, memory and the time to open a replicated object, as its commands add up.

Measures after a tenth of the commands and after all, on three embedded servers. Each figure is
the mean of many samples a few commands apart. The memory
is that of the leader's process with its server; `python_blocks` counts only Python's objects.
Exits with 1 if a figure has grown too much.
"""

import argparse
import json
import statistics
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import commit, require_optimised_core, write_result  # noqa: E402
from benches.peers.replicated_trio import ReplicatedServer, replicated_servers  # noqa: E402

GROWTH_MAX = 1.5
VALUE_BYTES = 100
SAMPLES = 60
COMMANDS_BETWEEN_SAMPLES = 7
#: Commands of one load. The load keeps the time of each, which must not count as growth.
COMMANDS_AT_ONCE = 10_000


def call(leader: ReplicatedServer, count: int, in_flight: int) -> None:
    for done in range(0, count, COMMANDS_AT_ONCE):
        some = min(COMMANDS_AT_ONCE, count - done)
        leader.ask("load", in_flight=in_flight, value_bytes=VALUE_BYTES, count=some)


def footprint(leader: ReplicatedServer) -> dict[str, float]:
    samples = []
    for _ in range(SAMPLES):
        call(leader, COMMANDS_BETWEEN_SAMPLES, 1)
        samples.append(leader.ask("footprint"))
    return {name: statistics.mean(sample[name] for sample in samples) for name in samples[0]}


def main() -> int:
    """Measure, print the figures, and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commands", type=int, default=1_000_000)
    parser.add_argument("--trial", action="store_true", help="accept any core; keep no result")
    args = parser.parse_args()
    if not args.trial:
        require_optimised_core()
    tenth = args.commands // 10
    with tempfile.TemporaryDirectory() as folder, replicated_servers(Path(folder)) as servers:
        leader = servers[0]
        call(leader, tenth, 64)
        early = footprint(leader)
        call(leader, args.commands - tenth, 64)
        late = footprint(leader)
    growth = {name: late[name] / early[name] for name in early}
    figures = {
        "commit": commit(),
        "after_commands": {tenth: early, args.commands: late},
        "growth": growth,
    }
    print(json.dumps(figures, indent=2))
    if not args.trial:
        what = "the footprint of a replicated object, by the number of its commands"
        write_result("replicated-growth", what, figures)
    return int(max(growth.values()) > GROWTH_MAX)


if __name__ == "__main__":
    sys.exit(main())
