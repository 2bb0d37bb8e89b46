"""A stop-first update that a release has held halfway: one of three slots has the new version."""

from __future__ import annotations

from tests.compat.stored.site import Site
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

#: Labels of the worker's join token.
LABELS = {"role": "ledger"}
_WORKER = _NAME = "ledger"

_FIRST_VERSION = {
    "replicas": 3,
    "exec": ["sleep", "600"],
    "select": "role=ledger",
    "update": {"order": "stop_first", "on_failure": "hold", "parallel": 1, "healthy_for": "2s"},
}
#: The middle slot exits until the program `go-on` exists.
_SECOND_PROGRAM = '[ "$ZLAYER_SLOT" != 1 ] || command -v go-on || exit 7; exec sleep 600'


def write(running: Site, token_file: str) -> dict[str, int]:
    """Runs the update on a worker of its own, and kills that; returns each slot's version."""
    running.start_worker(_WORKER, "--token-file", token_file)
    running.send("first", "PUT", f"services/{_NAME}", _FIRST_VERSION)
    _wait_for_phase(running, "done")
    second_version = _FIRST_VERSION | {"exec": ["sh", "-c", _SECOND_PROGRAM]}
    running.send("first", "PUT", f"services/{_NAME}", second_version)
    _wait_for_phase(running, "held")
    versions = _versions(running)
    assert sorted(versions.values()) == [1, 2, 2], versions
    running.kill(_WORKER)
    return versions


def check(running: Site, versions: dict[str, int]) -> None:
    """Asserts that a later release keeps the hold, and finishes the update after `resume`."""
    _wait_for_phase(running, "held")
    assert _versions(running) == versions
    (running.root / "bin").mkdir()
    (running.root / "bin/go-on").touch(0o700)
    running.start_worker(_WORKER)
    running.as_admin("service", "resume", _NAME)
    _wait_for_phase(running, "done")
    assert _versions(running) == dict.fromkeys(versions, 2)
    assert running.get("first", f"services/{_NAME}")["ready"] == 3


def _versions(running: Site) -> dict[str, int]:
    replicas = running.get("first", f"services/{_NAME}")["replicas"]
    return {str(replica["slot"]): replica["version"] for replica in replicas}


def _wait_for_phase(running: Site, phase: str) -> None:
    eventually(
        lambda: running.get("first", f"services/{_NAME}")["phase"] == phase,
        within=LONG_PATIENCE,
        what=lambda: running.as_admin("service", "ps", _NAME),
    )
