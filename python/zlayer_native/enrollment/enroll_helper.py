"""The enrolment subprocess: makes one call, then exits. See `enroll_subprocess`.

standard input   the request, one JSON line; its end means that the worker has ended
standard output  JSON lines: {"failed": error} for each round, then {"done": …} or {"error": …}
"""

import asyncio
import json
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, NoReturn

from zlayer_native.enrollment.error_codec import encode_error
from zlayer_native.enrollment.profile import profile
from zlayer_native.enrollment.retry import OnFailure, RetryPolicy
from zlayer_native.errors import ZLayerError
from zlayer_native.identity.hardening import forbid_core_dumps
from zlayer_native.identity.store import Identity, IdentityStore
lazy from zlayer_native._bridge.version import VERSION
lazy from zlayer_native.enrollment.client import Expectation, Machine, enroll, renew
lazy from zlayer_native.enrollment.member_client import change_labels, change_name, token_id


def main() -> NoReturn:
    """Handle the request on standard input."""
    request = json.loads(sys.stdin.readline())
    # Redirect other output to standard error, so that it can't mix with the responses.
    responses = os.dup(1)
    os.dup2(2, 1)
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    forbid_core_dumps()

    def report(response: dict[str, Any]) -> None:
        content = json.dumps(response).encode() + b"\n"
        while content:
            content = content[os.write(responses, content) :]

    try:
        work = _HANDLERS[request["verb"]](
            request, lambda error: report({"failed": encode_error(error)})
        )
        report({"done": asyncio.run(work)})
    except ZLayerError as error:
        report({"error": encode_error(error)})
    # Nothing is left to clean up, and grpc's own clean-up is slow.
    os._exit(0)


def _exit_with_parent() -> None:
    sys.stdin.read()
    os._exit(1)


async def _load(request: dict[str, Any], _: OnFailure) -> dict[str, Any]:
    identity = IdentityStore(Path(request["identity_dir"])).load()
    return {"identity": None if identity is None else identity.to_json()}


async def _enrol(request: dict[str, Any], on_failure: OnFailure) -> dict[str, Any]:
    enrolled = await enroll(
        request["servers"],
        request["token"],
        IdentityStore(Path(request["identity_dir"])),
        Machine(version=VERSION, **profile(request["machine"])),
        expect=Expectation(role=request["role"]),
        retry=RetryPolicy(total_secs=request["total_secs"]),
        on_failure=on_failure,
    )
    return {"labels": dict(enrolled.labels), "identity": enrolled.identity.to_json()}


async def _renew(request: dict[str, Any], on_failure: OnFailure) -> dict[str, Any]:
    await renew(
        request["servers"],
        IdentityStore(Path(request["identity_dir"])),
        token=request.get("token", ""),
        retry=RetryPolicy(total_secs=request["total_secs"]),
        on_failure=on_failure,
    )
    return {}


async def _change_labels(request: dict[str, Any], on_failure: OnFailure) -> dict[str, Any]:
    labels = await change_labels(
        request["servers"],
        Identity.of(*request["identity"]),
        request["new"],
        request["unset"],
        retry=RetryPolicy(total_secs=None),
        on_failure=on_failure,
    )
    return {"labels": labels}


async def _change_name(request: dict[str, Any], on_failure: OnFailure) -> dict[str, Any]:
    await change_name(
        request["servers"],
        Identity.of(*request["identity"]),
        request["name"],
        retry=RetryPolicy(total_secs=60),
        on_failure=on_failure,
    )
    return {}


async def _token_id(request: dict[str, Any], on_failure: OnFailure) -> dict[str, Any]:
    found = await token_id(
        request["servers"],
        Identity.of(*request["identity"]),
        retry=RetryPolicy(total_secs=request["total_secs"]),
        on_failure=on_failure,
    )
    return {"token_id": found}


_HANDLERS: dict[str, Callable[[dict[str, Any], OnFailure], Coroutine[Any, Any, dict[str, Any]]]] = {
    "load": _load,
    "enrol": _enrol,
    "renew": _renew,
    "change_labels": _change_labels,
    "change_name": _change_name,
    "token_id": _token_id,
}
