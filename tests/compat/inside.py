"""What runs in the interpreter of the build that is recorded or checked.

It may import only the standard library and the product. Each line of its input is a request as
JSON, and gets one line as its answer.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
import tempfile
import traceback
from typing import Any

#: The entry point. Taken first: importing the module `cli.main` puts that in its place.
_MAIN = importlib.import_module("zlayer_native.cli").main


def zlayerd(args: list[str], env: dict[str, str]) -> tuple[int, str, str]:
    """Runs a verb in a fork, which saves its imports; returns the exit code and both outputs."""
    with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
        if (pid := os.fork()) == 0:
            code: Any = 1
            try:
                os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
                os.dup2(out.fileno(), 1)
                os.dup2(err.fileno(), 2)
                os.environ.update(env)
                sys.argv = ["zlayerd", *args]
                _MAIN()
            except SystemExit as end:
                code = end.code or 0
            except BaseException:
                traceback.print_exc()
            finally:
                sys.stdout.flush()
                os._exit(code if isinstance(code, int) else 1)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        out.seek(0)
        err.seek(0)
        return status, out.read(), err.read()


if __name__ == "__main__":
    importlib.import_module("httpx").HTTPTransport()  # Loads what every verb would load again.
    for line in sys.stdin:
        request, *arguments = json.loads(line)
        print(json.dumps({"zlayerd": zlayerd}[request](*arguments)), flush=True)
