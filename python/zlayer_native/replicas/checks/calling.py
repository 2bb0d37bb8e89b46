"""Calls a function of this package in a new process, which may belong to another account.

The arguments go through a pipe, so a token among them is in no process list and no file.
"""

import asyncio
import importlib
import json
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes.interpreter import find_interpreter
from zlayer_native.system.supervision import end_process, start_process

#: Timeout of a call in seconds. The steps of a call have their own timeouts, so this one is long
#: enough for an extremely slow machine.
_CALL_SECS = 1200


async def call(
    function: str, arguments: Mapping[str, Any], *, before: Sequence[str] = (), **options: Any
) -> Any:
    """Return the result of a coroutine function that takes and returns JSON data.

    Args:
        function: `MODULE:NAME`.
        arguments: its keyword arguments.
        before: a command that starts the interpreter, such as `aa-exec`.
        options: those of `subprocess.Popen`, such as `user` and `env`.

    Raises:
        ZLayerError: the process could not start, or gave no answer.
    """
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    words = [*before, find_interpreter(), "-P", "-m", __name__, function]
    try:
        child = await start_process(*words, cwd="/", **pipes, **options)
    except OSError as error:
        raise ZLayerError(f"{words[0]} can't be started: {error.strerror}") from None
    try:
        async with asyncio.timeout(_CALL_SECS):
            response, errors = await child.communicate(json.dumps(arguments).encode())
    except TimeoutError:
        raise ZLayerError(f"a helper process did not end within {_CALL_SECS} s") from None
    finally:
        await end_process(child)
    if child.returncode:
        last = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise ZLayerError(f"a helper process exited with {child.returncode}: {last}")
    return json.loads(response)


if __name__ == "__main__":
    _module, _, _name = sys.argv[1].partition(":")
    _function = getattr(importlib.import_module(_module), _name)
    json.dump(asyncio.run(_function(**json.load(sys.stdin))), sys.stdout)
