"""Loads files that mean harm, each in a process of its own, and says what that cost.

Run as a module with the files as arguments; prints one JSON object a file. A child for each file:
its high-water mark of memory is then that file's alone.
"""

import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any


def measure(paths: Sequence[Path]) -> dict[str, dict[str, Any]]:
    """For each file's name: `problems` (None when it loaded), `steps`, `kib` of extra memory.

    `steps` is the CPU time in millions of steps of a plain loop, timed in the same process right
    afterwards: seconds would measure the machine, and what else runs on it.
    """
    command = [sys.executable, "-m", "tests.unit.node.config.measure", *map(str, paths)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""
    found = [json.loads(line) for line in done.stdout.splitlines()]
    return {each["name"]: each for each in found}


def _main() -> None:
    from zlayer_native.model.readers import json_source, toml_source, yaml_source  # noqa: F401
    from zlayer_native.node.config import load  # noqa: F401

    for path in sys.argv[1:]:
        sys.stdout.flush()
        child = os.fork()
        if child == 0:
            print(json.dumps(_load(path)), flush=True)
            os._exit(0)
        _, status = os.waitpid(child, 0)
        if status != 0:
            raise SystemExit(f"{path}: ended with {status}")


def _step_s() -> float:
    """CPU seconds that a million steps of a plain loop take here and now."""
    start = time.process_time()
    seen: dict[int, int] = {}
    for number in range(200_000):
        seen[number & 1023] = number
    return 5 * (time.process_time() - start)


def _load(path: str) -> dict[str, Any]:
    from zlayer_native.errors import ConfigError
    from zlayer_native.node.config import load_config

    before_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    start = time.process_time()
    problems = None
    try:
        load_config(path, env={})
    except ConfigError as error:
        problems = list(error.problems)
    cpu_s = time.process_time() - start
    kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before_kib
    name, steps = Path(path).name, cpu_s / _step_s()
    return {"name": name, "problems": problems, "steps": steps, "kib": kib}


if __name__ == "__main__":
    _main()
