"""Where the figures of a comparison come from: machine, commit, versions of other programs."""

import datetime
import json
import os
import platform
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native._bridge import build

ROOT = Path(__file__).resolve().parents[2]


def first_line(*command: str) -> str:
    """Return the first line that a program writes; empty if it writes none."""
    done = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    return (done.stdout.splitlines() or [""])[0]


def commit() -> str:
    """Return the commit that the checkout is at."""
    return first_line("git", "describe", "--always", "--dirty")


def require_optimised_core() -> None:
    """End the script if the core is a development build: its figures must not become a result."""
    if not build.is_optimised():
        raise SystemExit(f"nothing was measured: {build.UNOPTIMISED}")


def machine() -> dict[str, Any]:
    """Return the processor and the kernel."""
    models = [
        line.partition(": ")[2]
        for line in Path("/proc/cpuinfo").read_text().splitlines()
        if line.startswith("model name")
    ]
    return {
        "cores": os.cpu_count(),
        "cpu": models[0] if models else platform.machine(),
        "kernel": platform.release(),
    }


def write_result(name: str, what: str, figures: Mapping[str, Any]) -> None:
    """Write `benches/results/NAME-DATE.json`, with this script's command and the machine."""
    date = datetime.datetime.now(datetime.UTC).date().isoformat()
    script = Path(sys.argv[0]).resolve().relative_to(ROOT)
    command = " ".join(["python", str(script), *sys.argv[1:]])
    report = {"what": what, "command": command, "date": date, "machine": machine(), **figures}
    path = ROOT / "benches" / "results" / f"{name}-{date}.json"
    path.write_text(json.dumps(report, indent=2) + "\n")
