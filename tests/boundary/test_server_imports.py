"""What a running `zlayerd server` has imported, and when."""

import subprocess
import sys
import time
from pathlib import Path

import httpx

from zlayer_native.node.serving.addresses import Addresses

WITHIN = 60
#: Libraries that a server on loopback does without until somebody asks for them.
UNUSED = {"grpc_reflection.v1alpha", "prometheus_client", "psutil"}
#: What only a join would import.
UNUSED |= {"zlayer_native.enrollment.client"}


def imported(log: Path) -> set[str]:
    lines = log.read_text().splitlines()
    return {line.split("|")[-1].strip() for line in lines if line.startswith("import time:")}


def test_a_library_is_imported_at_its_first_use_and_no_own_module_is(tmp_path: Path) -> None:
    """After an upgrade of the package, a module of its own would be of the other version."""
    data, log = tmp_path / "data", tmp_path / "log"
    command = [sys.executable, "-X", "importtime", "-m", "zlayer_native.cli", "server"]
    command += ["--data-dir", str(data)]
    for option in ("--http", "--workers", "--raft"):
        command += [option, "127.0.0.1:0"]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as server:
        try:
            deadline = time.monotonic() + WITHIN
            while (addresses := Addresses.read(data)) is None:
                assert server.poll() is None, log.read_text()[-2000:]
                assert time.monotonic() < deadline
                time.sleep(0.05)
            headers = {"Authorization": f"Bearer {(data / 'admin.token').read_text().strip()}"}
            with httpx.Client(
                base_url=addresses.api, headers=headers, timeout=WITHIN, trust_env=False
            ) as api:
                api.get("/health").raise_for_status()
                at_start = imported(log)
                service = {"name": "web", "exec": ["true"]}
                api.put("/api/v1/services/web", json=service).raise_for_status()
                assert api.get("/no/such/page").status_code == 404
                assert "zlayer_members" in api.get("/metrics").text
            later = imported(log) - at_start
        finally:
            server.kill()
    assert "zlayer_native.node.admission.serve" in at_start
    assert not at_start & UNUSED
    assert "prometheus_client" in later
    assert not {name for name in later if name.startswith("zlayer_native")}
