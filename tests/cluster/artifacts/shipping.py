"""Programs that are shipped as artifacts, and the places where they should arrive."""

import json
import os
import sys
from pathlib import Path
from typing import Any

from tests.cluster.support.servers import OneServer
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.model.packing.packing import Packed, pack
from zlayer_native.system.processes.exits import OUTCOME_UNKNOWN, UNREACHABLE

PROGRAM = "import pathlib, signal, sys; pathlib.Path(sys.argv[1]).touch(); signal.pause()"


def program(root: Path, name: str, **keys: Any) -> tuple[Path, Packed]:
    """A service file, and its folder of a few chunks. The program creates `NAME.started`."""
    folder = root / name
    folder.mkdir()
    (folder / "main.py").write_text(PROGRAM)
    (folder / "data").write_bytes(os.urandom(3 << 20))
    service = {
        "name": name,
        "artifact": f"./{name}",
        "exec": [sys.executable, "main.py", str(root / f"{name}.started")],
    }
    file = root / f"{name}.json"
    file.write_text(json.dumps(service | keys))
    return file, pack(folder)


def apply(server: OneServer, file: Path) -> str:
    """Applies a file with the command line; returns its remarks. It waits for an election."""
    remarks = []

    def is_applied() -> bool:
        done = server.cli("service", "apply", "-f", str(file))
        assert done.returncode in (0, UNREACHABLE, OUTCOME_UNKNOWN), done.stderr
        remarks.append(done.stderr)
        return done.returncode == 0

    eventually(is_applied, within=PATIENCE, what=lambda: f"it is applied: {remarks}")
    return "".join(remarks)


def copy_on(server: OneServer, packed: Packed) -> Path:
    return server.data / "artifacts" / packed.sha256


def wait_copies(servers: list[OneServer], packed: Packed) -> None:
    content = b"".join(packed.chunks())

    def are_there() -> bool:
        copies = [copy_on(server, packed) for server in servers]
        return all(copy.exists() and copy.read_bytes() == content for copy in copies)

    eventually(are_there, within=PATIENCE, what="each server has the artifact")


def wait_started(root: Path, name: str) -> None:
    eventually((root / f"{name}.started").exists, within=PATIENCE, what=f"{name} has started")
