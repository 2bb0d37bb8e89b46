"""`zlayerd` processes do not import modules that they do not use, to save memory and time."""

import json
import sys
from pathlib import Path

import pytest

from tests.harness import Process, cluster, eventually

pytestmark = pytest.mark.cluster

#: What enrols machines, and what commands ask servers and draw tables with.
NOT_USED = {"grpc", "httpx", "rich", "structlog"}


def test_a_server_does_not_import_enrolment_modules_before_it_needs_them(tmp_path: Path) -> None:
    document = {
        "data_dir": str(tmp_path / "data"),
        "http": {"bind": "127.0.0.1:0"},
        "cluster": {"mode": "single-node"},
    }
    config = tmp_path / "server.json"
    config.write_text(json.dumps(document))
    program = [sys.executable, "-X", "importtime", "-m", "zlayer_native.cli"]
    process = Process(["server", "-c", str(config)], tmp_path / "log", program)
    try:
        eventually(lambda: "the server is up" in process.text(), within=60, what="it is up")
        lines = process.text().splitlines()
    finally:
        process.close()
    modules = {line.split("|")[-1].strip() for line in lines if line.startswith("import time:")}
    assert "uvicorn.server" in modules
    assert not modules & NOT_USED
    assert not modules & {"uv", "zlayer_native.replicas.preparing"}


def test_a_command_whose_output_is_piped_loads_no_terminal_library(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cluster(tmp_path) as running:
        monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
        done = running.cli_result("node", "ls", may_fork=False)
    assert done.returncode == 0, done.stderr
    modules = {line.split("|")[-1].strip() for line in done.stderr.splitlines()}
    assert "http.client" in modules
    assert not modules & {"pygments", "rich"}
