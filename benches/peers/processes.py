"""Many small processes on one machine: our guard beside supervisord, in turns in one run.

Each process writes one byte to a pipe as soon as it runs, then sleeps; its output goes to a log of
its own. A round starts all of them, looks at the parent's memory, and stops all. The result is the
median of each figure, with the raw rounds beside it, in `benches/results/`.
"""

import argparse
import asyncio
import contextlib
import datetime
import json
import os
import platform
import random
import statistics
import subprocess
import sys
import tempfile
import time
import xmlrpc.client
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import require_optimised_core  # noqa: E402 - after the path is set
from benches.peers.waiting import wait, wait_quiet  # noqa: E402
from zlayer_native.bench.first_bytes import FirstBytes  # noqa: E402
from zlayer_native.node.temporary.free_ports import free_ports  # noqa: E402
from zlayer_native.replicas.guard import GuardClient, end_guard  # noqa: E402

_SUPERVISORD = """
[supervisord]
logfile={folder}/supervisord.log
pidfile={folder}/supervisord.pid
childlogdir={folder}
nodaemon=true
minfds=16384
minprocs=200

[inet_http_server]
port=127.0.0.1:{port}

[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface

[program:bench]
command={command}
numprocs={count}
process_name=%(process_num)05d
autostart=false
startsecs=0
"""


def guard(count: int, folder: Path) -> dict[str, float]:
    """Measure a round of our guard, which is asked for each process by its own client."""
    with FirstBytes(folder / "first-bytes") as first_bytes:
        return asyncio.run(_guard(count, folder, first_bytes))


async def _guard(count: int, folder: Path, first_bytes: FirstBytes) -> dict[str, float]:
    client = await GuardClient.open(folder)
    try:
        process = psutil.Process(client.hello["pid"])
        specs = [
            {"replica": f"bench.{number}", "fence": number, "argv": first_bytes.command}
            for number in range(1, count + 1)
        ]
        began = time.monotonic_ns()
        # The processes need no answer from here to run.
        run = asyncio.create_task(asyncio.to_thread(first_bytes.wait, count))
        await asyncio.gather(*map(client.start, specs))
        running_ms = (await run - began) / 1e6
        memory = process.memory_info().rss
        began = time.monotonic_ns()
        await asyncio.gather(*(client.stop(spec["replica"], spec["fence"]) for spec in specs))
        left = {spec["replica"] for spec in specs}
        async for name, state in client.watch():
            if state is not None and state["phase"] == "ended":
                left.discard(name)
            if not left:
                break
        return _figures(running_ms, began, memory)
    finally:
        await client.close()
        await end_guard(folder)


def supervisor(count: int, folder: Path) -> dict[str, float]:
    """Measure a round of supervisord, which is asked for all processes in one call."""
    (port,) = free_ports(1)
    with FirstBytes(folder / "first-bytes") as first_bytes:
        script = folder / "process.sh"
        # Its configuration has its own quotes and escapes.
        script.write_text(f"{first_bytes.command[2].replace('$0', str(folder / 'first-bytes'))}\n")
        config = folder / "supervisord.conf"
        command = f"/bin/sh {script}"
        config.write_text(
            _SUPERVISORD.format(folder=folder, port=port, command=command, count=count)
        )
        said = folder / "said"
        with said.open("wb") as output:
            daemon = subprocess.Popen(
                [sys.executable, "-m", "supervisor.supervisord", "-c", str(config)],
                stdout=output,
                stderr=output,
            )
        try:
            api: Any = xmlrpc.client.ServerProxy(f"http://127.0.0.1:{port}/RPC2").supervisor
            wait(lambda: _answers(api, daemon, said), "supervisord does not answer")
            process = psutil.Process(daemon.pid)
            began = time.monotonic_ns()
            api.startProcessGroup("bench", False)
            running_ms = (first_bytes.wait(count) - began) / 1e6
            memory = process.memory_info().rss
            began = time.monotonic_ns()
            api.stopProcessGroup("bench", True)
            return _figures(running_ms, began, memory)
        finally:
            daemon.terminate()
            daemon.wait()


def _answers(api: Any, daemon: subprocess.Popen[bytes], said: Path) -> bool:
    if daemon.poll() is not None:
        raise SystemExit(f"supervisord ended:\n{said.read_text()}")
    with contextlib.suppress(OSError):
        return bool(api.getState()["statename"] == "RUNNING")
    return False


def _figures(running_ms: float, stop_ns: int, rss: int) -> dict[str, float]:
    return {
        "running_ms": round(running_ms, 1),
        "stopped_ms": round((time.monotonic_ns() - stop_ns) / 1e6, 1),
        "rss_bytes": rss,
    }


RUNS: dict[str, Callable[[int, Path], dict[str, float]]] = {
    "zlayer": guard,
    "supervisor": supervisor,
}


def measure(count: int, repeats: int, patience: float) -> dict[str, Any]:
    """Run all parents in a shuffled order, `repeats` times; return medians and raw rounds."""
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in RUNS}
    for _ in range(repeats):
        for name in random.sample(list(RUNS), len(RUNS)):
            busy = wait_quiet(patience)
            with tempfile.TemporaryDirectory() as folder:
                figures = RUNS[name](count, Path(folder))
            rounds[name].append({"busy_before": busy, **figures})
            print(count, name, figures, file=sys.stderr)
    medians = {
        name: {key: statistics.median(one[key] for one in of) for key in of[0]}
        for name, of in rounds.items()
    }
    return {"processes": count, "medians": medians, "rounds": rounds}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--counts", type=int, nargs="+", default=[100, 1000])
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--patience", type=float, default=20, help="seconds to wait for quiet")
    parser.add_argument("--out", type=Path, help="default: benches/results/processes-DATE.json")
    args = parser.parse_args()
    require_optimised_core()
    commit = subprocess.run(
        ["git", "describe", "--always", "--dirty"],
        cwd=ROOT,
        check=False,
        capture_output=True,
        text=True,
    )
    today = datetime.datetime.now(datetime.UTC).date().isoformat()
    report = {
        "what": "small processes started and stopped by their parent, in turns",
        "command": f"python benches/peers/processes.py --repeats {args.repeats}",
        "commit": commit.stdout.strip(),
        "date": today,
        "versions": {"supervisor": version("supervisor")},
        "machine": {"cores": os.cpu_count(), "kernel": platform.release()},
        "runs": [measure(count, args.repeats, args.patience) for count in args.counts],
    }
    out = args.out or ROOT / "benches" / "results" / f"processes-{today}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    print(out)


if __name__ == "__main__":
    main()
