"""Python programs that a test drives line by line."""

import ast
import contextlib
import json
import os
import select
import signal
import subprocess
import sys
import textwrap
from typing import Any

from tests.patience import PATIENCE

_INTERPRETER = """
import json, os, sys, time, traceback
import zlayer_native as zl
from zlayer_native import blocking
for line in sys.stdin:
    try:
        result = None
        exec(json.loads(line))
        print(repr((True, result)), flush=True)
    except Exception:
        print(repr((False, traceback.format_exc())), flush=True)
"""


class Program:
    """A process that runs the code it is sent, and exits normally when its input ends."""

    def __init__(self, preamble: str = "") -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-W", "ignore:This process", "-c", preamble + _INTERPRETER],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.pid = self.process.pid

    def send(self, code: str) -> None:
        self.process.stdin.write(json.dumps(textwrap.dedent(code)) + "\n")
        self.process.stdin.flush()

    def receive(self) -> Any:
        """Returns the variable `result` of the code that was sent."""
        assert select.select([self.process.stdout], [], [], 3 * PATIENCE)[0], "no answer"
        succeeded, result = ast.literal_eval(self.process.stdout.readline())
        assert succeeded, result
        return result

    def run(self, code: str) -> Any:
        self.send(code)
        return self.receive()

    def open(self, data_dir: os.PathLike[str], **keywords: Any) -> Program:
        self.run(f"cluster = blocking.Cluster.open(data_dir={str(data_dir)!r}, **{keywords!r})")
        return self

    def exit(self) -> None:
        self.process.stdin.close()
        assert self.process.wait(PATIENCE) == 0

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(PATIENCE)

    def end_with_children(self) -> None:
        with self.process, contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
