"""Four workers of a web server, which share a data folder, admit exactly the limit together."""

import collections
import contextlib
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

GUNICORN = "gunicorn limited_apps:with_flask() --workers 4 --bind 127.0.0.1:{port}"
UVICORN = (
    "uvicorn limited_apps:with_fastapi --factory --workers 4 --port {port} --no-access-log"
    " --timeout-worker-healthcheck 60"
)


@pytest.mark.parametrize(
    ("server", "strategy"),
    [
        (GUNICORN, "fixed-window"),
        (f"{GUNICORN} --preload", "moving-window"),
        (UVICORN, "sliding-window-counter"),
    ],
    ids=["Flask-Limiter", "Flask-Limiter, preloaded", "slowapi"],
)
def test_exactly_the_limit_is_admitted(server, strategy, tmp_path):
    port = free_port()
    command = [sys.executable, "-m", *server.format(port=port).split()]
    env = os.environ | {"STRATEGY": strategy, "PYTHONPATH": str(Path(__file__).parent)}
    workers = set()
    with contextlib.ExitStack() as exits:
        process = exits.enter_context(subprocess.Popen(command, cwd=tmp_path, env=env))
        exits.callback(process.terminate)
        http = exits.enter_context(
            httpx.Client(
                base_url=f"http://127.0.0.1:{port}",
                headers={"Connection": "close"},
                timeout=PATIENCE,
                trust_env=False,
            )
        )
        threads = exits.enter_context(ThreadPoolExecutor(8))

        def have_all_answered():
            with contextlib.suppress(httpx.TransportError):
                workers.update(response.text for response in threads.map(http.get, ["/free"] * 8))
            return len(workers) == 4

        eventually(have_all_answered, within=2 * PATIENCE, what="four workers answer")
        responses = [*threads.map(http.get, ["/limited"] * 200)]
    assert collections.Counter(response.status_code for response in responses) == {
        200: 50,
        429: 150,
    }
    assert len({response.text for response in responses if response.is_success}) > 1
