"""What `requirements/worker.txt` is enough for: the whole Python API, and workers."""

import os
import subprocess
import sys
from pathlib import Path

from tests.boundary.live_server import live_server
from tests.installations import path_without

PROGRAM = """
import sys
import zlayer_native as zl
for name in zl.__all__:
    getattr(zl, name)
address, token_file, folder = sys.argv[1:]
with zl.Worker(servers=[address], token_file=token_file, data_dir=folder, name="w1") as worker:
    assert worker.wait_ready(60)
try:
    with zl.blocking.Client(servers=[address], token_file=token_file, data_dir=folder):
        raise AssertionError
except zl.TokenInvalid as error:
    assert "worker" in str(error), error  # It is a token for workers.
"""


def test_programs_and_workers_need_no_more(tmp_path: Path):
    path = path_without(tmp_path / "blocked")
    with live_server(tmp_path / "server") as server:
        token_file = tmp_path / "token"
        token_file.write_text(server.token() + "\n")
        done = subprocess.run(
            [sys.executable, "-c", PROGRAM, server.address, token_file, tmp_path / "w1"],
            env={**os.environ, "PYTHONPATH": path},
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
        assert (done.returncode, done.stderr) == (0, "")
        assert server.kinds("w1") == ["enrolled", "joined", "left"]
