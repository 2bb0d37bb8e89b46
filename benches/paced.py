"""Server CPU for a large fleet at the default cap, for several installations at once; needs root.

Each installation runs its own server and workers in a network namespace of its own, and all are
read over the same windows of time. The kernel's keepalive probes of both directions are counted,
and with perf installed their cost is sampled afterwards.
"""

import argparse
import contextlib
import datetime
import json
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.keepalive_probes import probe_us, probes_sent  # noqa: E402 - after the path is set
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import ratios, shown, spread  # noqa: E402

OWN, CPU, PROBES = "zlayer", "cpu_percent", "probes_per_second"
#: Seconds from the last hello to the first window. Chosen: every connection has been probed.
SETTLE_SECS = 10
#: Seconds for which the cost of probes is sampled.
SAMPLED_SECS = 8
IN_A_NAMESPACE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


@contextlib.contextmanager
def fleet(python: Path, workers: int) -> Iterator[subprocess.Popen[str]]:
    """Start an installation's server and workers. They end when their standard input does."""
    script = Path(__file__).with_name("paced_fleet.py")
    command = [*IN_A_NAMESPACE, str(python), "-I", str(script), str(workers)]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        yield process


def next_line(name: str, process: subprocess.Popen[str]) -> Any:
    """Wait for what a fleet prints next."""
    assert process.stdout is not None
    if not (line := process.stdout.readline()):
        raise SystemExit(f"the fleet of {name} has ended with {process.wait()}")
    return json.loads(line)


def cpu_seconds(pid: int) -> float:
    """Return a process's CPU time from its clock: `/proc` counts in steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)  # What clock_getcpuclockid(3) returns.


def window(servers: Mapping[str, int], seconds: float) -> dict[str, dict[str, float]]:
    """Return each server's figures over the next seconds."""
    began = time.monotonic()
    before = {name: (cpu_seconds(pid), probes_sent(pid)) for name, pid in servers.items()}
    time.sleep(seconds)
    took = time.monotonic() - began
    return {
        name: {
            CPU: 100 * (cpu_seconds(pid) - before[name][0]) / took,
            PROBES: (probes_sent(pid) - before[name][1]) / took,
        }
        for name, pid in servers.items()
    }


def measure(pythons: Mapping[str, Path], args: argparse.Namespace) -> dict[str, Any]:
    """Run all fleets side by side."""
    with contextlib.ExitStack() as stack:
        fleets = {
            name: stack.enter_context(fleet(python, args.workers))
            for name, python in pythons.items()
        }
        servers = {name: next_line(name, process) for name, process in fleets.items()}
        time.sleep(SETTLE_SECS)
        windows = [window(servers, args.seconds) for _ in range(args.windows)]
        cost = probe_us(list(servers.values()), SAMPLED_SECS)
        for process in fleets.values():
            assert process.stdin is not None
            process.stdin.close()
        reports = {name: next_line(name, process) for name, process in fleets.items()}
    runs = {name: [each[name] for each in windows] for name in pythons}
    return {"probe_us": cost, "runs": runs, "fleets": reports}


def main() -> None:
    """Measure, write the result file and print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--beside",
        nargs=2,
        action="append",
        default=[],
        metavar=("NAME", "BIN"),
        help="another installation, by the folder of its python",
    )
    parser.add_argument("--workers", type=int, default=10_000)
    parser.add_argument("--windows", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=20, help="duration of a window")
    parser.add_argument("--out", type=Path, default=None)
    args = parser.parse_args()
    require_optimised_core()
    others = {name: Path(folder, "python").absolute() for name, folder in args.beside}
    if OWN in others:
        parser.error(f"--beside: {OWN} is the name of this installation; choose another")
    for python in others.values():
        if not python.is_file():
            parser.error(f"--beside: {python} does not exist; name the installation's bin folder")
    sizes = f"--workers {args.workers} --windows {args.windows} --seconds {args.seconds:g}"
    beside = "".join(f" --beside {name} BIN" for name in others)
    report = {
        "what": "server CPU and keepalive probes for a fleet at the default cap",
        "command": f"python benches/paced.py {sizes}{beside}",
        "commit": commit(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        **measure({OWN: Path(sys.executable), **others}, args),
    }
    out = args.out or ROOT / "benches" / "results" / f"paced-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    for name, runs in report["runs"].items():
        cpu, probes = (spread(run[figure] for run in runs) for figure in (CPU, PROBES))
        print(f"{name}: {shown(cpu)} % of a core, {shown(probes, 0)} probes a second")
    for name in others:
        print(f"CPU by {name}: {shown(ratios(report['runs'][OWN], report['runs'][name], CPU))}")
    print(f"µs for a probe at one end: {report['probe_us'] or 'not measured'}")


if __name__ == "__main__":
    main()
