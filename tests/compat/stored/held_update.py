"""A stop-first update that a release has held halfway: the first of three slots is updated."""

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


def write(running: Site, token_file: str) -> None:
    """Runs the update on a worker of its own, and kills that."""
    running.start_worker(_WORKER, "--token-file", token_file)
    running.send("first", "PUT", f"services/{_NAME}", _FIRST_VERSION)
    _wait_for_phase(running, "done")
    second_version = _FIRST_VERSION | {"exec": ["sh", "-c", _SECOND_PROGRAM]}
    running.send("first", "PUT", f"services/{_NAME}", second_version)
    _wait_for_phase(running, "held")
    _assert_halfway(running)
    running.kill(_WORKER)


def check(running: Site) -> None:
    """Asserts that a later release keeps the hold, and finishes the update after `resume`."""
    _wait_for_phase(running, "held")
    _assert_halfway(running)
    (running.root / "bin").mkdir()
    (running.root / "bin/go-on").touch(0o700)
    running.start_worker(_WORKER)
    running.as_admin("service", "resume", _NAME)
    _wait_for_phase(running, "done")
    assert _versions(running) == {0: 2, 1: 2, 2: 2}
    assert running.get("first", f"services/{_NAME}")["ready"] == 3


def _assert_halfway(running: Site) -> None:
    """The middle slot, whose new replica has failed, may be back at the first version."""
    versions = _versions(running)
    assert (versions[0], versions[2]) == (2, 1), running.as_admin("service", "ps", _NAME)


def _versions(running: Site) -> dict[int, int]:
    replicas = running.get("first", f"services/{_NAME}")["replicas"]
    return {replica["slot"]: replica["version"] for replica in replicas}


def _wait_for_phase(running: Site, phase: str) -> None:
    eventually(
        lambda: running.get("first", f"services/{_NAME}")["phase"] == phase,
        within=LONG_PATIENCE,
        what=lambda: running.as_admin("service", "ps", _NAME),
    )
