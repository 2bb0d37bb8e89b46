"""The program of Dask's scheduler and workers. It is sent as a file, and imports only Dask."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import hmac
import importlib.util
import json
import os
import signal
import ssl
import sys
import time
from pathlib import Path
from typing import Any

#: Name of the secret file: a line with the caller's settings, then the key and the certificate.
KEY_FILE = "dask.pem"
#: Name of the RPC that `ZlayerCluster` keeps open to its scheduler. The scheduler shuts down once
#: no such call has been open for `abandon_after` seconds.
HOLD = "zlayer_hold"
#: The line that a scheduler prints once it can be reached.
LISTENING = "the scheduler is listening"


def dashboard_token(secret: str) -> str:
    """Return the token of the dashboard, given the text of the secret file."""
    return hmac.new(secret.encode(), b"dashboard", hashlib.sha256).hexdigest()


def _read_secret() -> str:
    return Path(os.environ["REPLICA_FILES"], KEY_FILE).read_text("ascii")


def _inherit_settings() -> None:
    """Make Dask read the caller's settings on import. The job's own variables take precedence."""
    os.environ.setdefault("DASK_INTERNAL_INHERIT_CONFIG", _read_secret().partition("\n")[0])


def _require_token(token: str) -> None:
    """Make Dask's HTTP servers refuse requests without the token, since projects share loopback.

    A request with `?token=` gets a cookie, which admits the page's further requests.
    """
    from distributed.http.routing import RoutingApplication
    from tornado.web import ErrorHandler

    find_handler: Any = RoutingApplication.find_handler
    # Browsers share cookies between ports, so each dashboard needs its own name.
    cookie = f"zlayer-dask-{token[:8]}"

    def find_if_admitted(application: Any, request: Any, **options: Any) -> Any:
        offered = [*request.query_arguments.get("token", ())]
        if cookie in request.cookies:
            offered.append(request.cookies[cookie].value.encode())
        if not any(hmac.compare_digest(value, token.encode()) for value in offered):
            return application.get_handler_delegate(request, ErrorHandler, {"status_code": 403})
        write_headers = request.connection.write_headers

        def write_with_cookie(start_line: Any, headers: Any, chunk: bytes | None = None) -> Any:
            headers.add("Set-Cookie", f"{cookie}={token}; Path=/; HttpOnly; SameSite=Lax")
            return write_headers(start_line, headers, chunk)

        request.connection.write_headers = write_with_cookie
        return find_handler(application, request, **options)

    RoutingApplication.find_handler = find_if_admitted


def _isolate_tls_errors() -> None:
    """Keep the error of a broken TLS connection from ending a healthy one.

    CPython leaves a failed system call in OpenSSL's error queue, and reports that error for the
    thread's next read on any connection (python/cpython#148594).
    """
    from tornado.iostream import SSLIOStream

    close_fd = SSLIOStream.close_fd
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    def close_and_clear_errors(stream: SSLIOStream) -> None:
        with contextlib.suppress(ssl.SSLError):
            context.set_ciphers("none")  # Python empties the queue when this call fails.
        close_fd(stream)

    SSLIOStream.close_fd = close_and_clear_errors  # type: ignore[method-assign, assignment]


def _common_options() -> dict[str, Any]:
    from distributed import Security

    pem = str(Path(os.environ["REPLICA_FILES"], KEY_FILE))
    certificates = {f"tls_{role}_cert": pem for role in ("client", "scheduler", "worker")}
    security = Security(require_encryption=True, tls_ca_file=pem, **certificates)
    return {"security": security, "protocol": "tls", "host": os.environ["REPLICA_ADDRESS"]}


async def _scheduler(abandon_after: float) -> None:
    """Run the scheduler until it is closed, or has no `HOLD` call for `abandon_after` seconds."""
    from distributed import Scheduler

    holders = set()

    async def hold(comm: Any) -> None:
        holders.add(comm)
        with contextlib.suppress(OSError):
            await comm.read()
        holders.remove(comm)

    scheduler = Scheduler(
        port=int(os.environ["PORT_DASK"]),
        dashboard=importlib.util.find_spec("bokeh") is not None,
        dashboard_address=f"127.0.0.1:{os.environ['PORT_DASHBOARD']}",
        **_common_options(),
    )
    scheduler.handlers[HOLD] = hold
    async with scheduler:
        print(LISTENING, flush=True)
        last_held = time.monotonic()
        while scheduler.status.name == "running" and time.monotonic() - last_held < abandon_after:
            await asyncio.sleep(0.5)
            if holders:
                last_held = time.monotonic()


async def _worker(scheduler: str, **options: Any) -> None:
    """Run a worker. When it is asked to stop, it first hands its results to the others."""
    from distributed import Nanny

    stop = asyncio.Event()
    async with Nanny(
        scheduler, dashboard_address="127.0.0.1:0", **_common_options(), **options
    ) as nanny:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        ends = map(asyncio.ensure_future, (stop.wait(), nanny.finished()))
        await asyncio.wait([*ends], return_when=asyncio.FIRST_COMPLETED)
        if stop.is_set():
            with contextlib.suppress(OSError):
                await nanny.scheduler.retire_workers(names=[nanny.name])


# Dask starts each worker with multiprocessing, which imports this file as `__mp_main__`.
if __name__ in ("__main__", "__mp_main__"):
    if __name__ == "__main__":
        sys.path[0] = str(Path.cwd())  # The caller's folder.
        _inherit_settings()
    _isolate_tls_errors()
    _require_token(dashboard_token(_read_secret()))

if __name__ == "__main__":
    given = json.loads(os.environ.pop("DASK_JOB_OPTIONS"))
    asyncio.run(_worker(**given) if "scheduler" in given else _scheduler(**given))
