"""What it costs to open a data folder, and how long its guests pause when the server changes.

The targets: the README's first program takes at most the CPU time and memory of `import redis` as
the serving process, and 0.7 of them as a guest. With 100,000 keys, guests pause for at most 0.3 s
when the serving process exits, and 1 s when it is killed.
"""

import argparse
import contextlib
import json
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from itertools import batched
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benches.peers.provenance import ROOT, require_optimised_core, write_result
from tests.examples.cells import python_blocks
from zlayer_native import blocking

#: Prints the peak memory, and the part of the memory that is not a mapped file, in KiB. `ru_maxrss`
#: would include the memory of the parent before `exec`.
PRINT_MEMORY = """
status = open("/proc/self/status").read()
print(*(status.split(name)[1].split()[0] for name in ("VmHWM:", "RssAnon:")))
"""
#: Keeps the folder open until its input ends.
SERVER = """
import sys
from zlayer_native import blocking
with blocking.Cluster.open(data_dir="data") as cluster:
    cluster.values.get("a")
    print(flush=True)
    sys.stdin.read()
"""
#: Writes until a line arrives, and prints the longest time between two acknowledgements.
GUEST = """
import contextlib, select, sys, time
import zlayer_native as zl
with zl.blocking.Cluster.open(data_dir="data", timeout=60) as cluster:
    cluster.values.put("a", "1")
    print(flush=True)
    longest, last, is_last = 0, time.monotonic(), False
    while not is_last:
        is_last = select.select([sys.stdin], [], [], 0.002)[0]
        with contextlib.suppress(zl.OutcomeUnknown):
            cluster.values.put("a", "1")
        cluster.values.get("a")
        longest, last = max(longest, time.monotonic() - last), time.monotonic()
    print(longest, flush=True)
    sys.stdin.read()
"""
GUESTS = 3


@contextlib.contextmanager
def running(program: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a program during the block, which begins at its first line of output."""
    command, pipe = [sys.executable, "-c", program], subprocess.PIPE
    with subprocess.Popen(command, cwd=folder, stdin=pipe, stdout=pipe, text=True) as process:
        process.stdout.readline()
        yield process


def cost(program: str, folder: Path) -> dict[str, float]:
    """Return the CPU time and memory of a whole process."""

    def cpu_seconds() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    before = cpu_seconds()
    output = subprocess.check_output([sys.executable, "-c", program + PRINT_MEMORY], cwd=folder)
    peak, private = map(int, output.split()[-2:])
    return {"CPU time": cpu_seconds() - before, "memory": peak, "private memory": private}


def start_ratios(folder: Path) -> dict[str, float]:
    """Return the costs of the README's first program in a new folder, over those of Redis's."""
    program = python_blocks(ROOT / "README.md")[0]
    redis = cost("import redis", folder)
    costs = {"serving a new folder": cost(program, folder), "serving": cost(program, folder)}
    with running(SERVER, folder):
        costs["a guest"] = cost(program, folder)
    return {
        f"{role}: {what} over `import redis`": own[what] / redis[what]
        for role, own in costs.items()
        for what in redis
    }


def pause_seconds(folder: Path, *, is_killed: bool) -> float:
    """End the serving process, and return the longest pause of any guest."""
    with contextlib.ExitStack() as exits:
        server = exits.enter_context(running(SERVER, folder))
        guests = [exits.enter_context(running(GUEST, folder)) for _ in range(GUESTS)]
        if is_killed:
            server.kill()
        server.stdin.close()
        server.wait()
        time.sleep(0.1)
        for guest in guests:
            print(file=guest.stdin, flush=True)
        return max(float(guest.stdout.readline()) for guest in guests)


def measure(folder: Path, keys: int) -> dict[str, float]:
    """Return the figures of one round."""
    figures = start_ratios(folder)
    with blocking.Cluster.open(data_dir=folder / "data") as cluster:
        for part in batched(range(keys), 1_000, strict=False):
            cluster.values.put_many({f"session/{number:08}": bytes(100) for number in part})
    return figures | {
        "pause when the serving process exits, s": pause_seconds(folder, is_killed=False),
        "pause when it is killed, s": pause_seconds(folder, is_killed=True),
    }


def main() -> None:
    """Print the medians, and write them to a result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--trial", action="store_true", help="accept any build, and write no file")
    arguments = parser.parse_args()
    if not arguments.trial:
        require_optimised_core()
    rounds = []
    for _ in range(arguments.rounds):
        with tempfile.TemporaryDirectory() as folder:
            rounds.append(measure(Path(folder), arguments.keys))
    medians = {name: round(statistics.median(r[name] for r in rounds), 3) for name in rounds[0]}
    print(json.dumps(medians, indent=2))
    if not arguments.trial:
        what = "opening a shared data folder, and taking it over"
        write_result("shared-folder", what, {"medians": medians, "rounds": rounds})


if __name__ == "__main__":
    main()
