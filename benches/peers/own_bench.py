"""Reports of `zlayerd bench`, run as a process of its own."""

import json
import os
import subprocess
import sys
from typing import Any

from zlayer_native.errors import LoadError


def zlayerd_bench(*words: object, **environment: str) -> dict[str, Any]:
    """Run `zlayerd bench` and return its report.

    Raises:
        LoadError: it failed; with what it wrote.
    """
    command = [sys.executable, "-m", "zlayer_native.cli", "bench", *map(str, words), "--json"]
    env = {**os.environ, **environment}
    done = subprocess.run(command, check=False, capture_output=True, text=True, env=env)
    if done.returncode:
        raise LoadError(done.stderr.strip())
    return json.loads(done.stdout)
