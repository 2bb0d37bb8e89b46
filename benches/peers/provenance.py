"""Where the figures of a comparison come from: machine, commit, versions of other programs."""

from __future__ import annotations

import os
import platform
import subprocess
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
