"""The application of `examples/fastapi_single_runner.py`, for the server of a test."""

from __future__ import annotations

import asyncio
import json
import os

from examples import fastapi_single_runner as example


async def _refresh(fence: int) -> None:
    # One write: the other processes log to the same file, and an unbuffered `print` makes several.
    os.write(1, f"runner {os.getpid()} {fence}\n".encode())
    await asyncio.Event().wait()


example.CLUSTER = json.loads(os.environ["EXAMPLE_CLUSTER"])
example.refresh = _refresh
app = example.app
