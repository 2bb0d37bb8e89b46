"""The main program of a replica that is declared as `python: module:function`."""

from __future__ import annotations

import asyncio
import importlib
import inspect
import os
import sys


def main(name: str) -> object:
    """Call `module:function`. A coroutine function is run to completion."""
    module, _, path = name.partition(":")
    sys.path.insert(0, os.getcwd())  # noqa: PTH109 - like `python -m`
    target = importlib.import_module(module)
    for part in path.split("."):
        target = getattr(target, part)
    function = target
    if not callable(function):
        raise TypeError(f"{name} is not a function")
    result = function()
    return asyncio.run(_awaited(result)) if inspect.isawaitable(result) else result


async def _awaited(result: object) -> object:
    return await result  # type: ignore[misc]


if __name__ == "__main__":
    # The function may parse `sys.argv`, and must not see its own name as an argument.
    del sys.argv[0]
    code = main(sys.argv[0])
    sys.exit(code if isinstance(code, int) else 0)
