"""A worker to run checks on, and the programs that it finds."""

from pathlib import Path

import pytest

from zlayer_native.replicas.checks.subject import Subject

WORKER = Subject(role="worker", data_dir="/nonexistent", unit="zlayerd-worker.service", pid=1)
RESTART = "systemctl restart zlayerd-worker.service"


def programs(folder: Path, monkeypatch: pytest.MonkeyPatch, **scripts: str) -> None:
    for name, script in scripts.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))
