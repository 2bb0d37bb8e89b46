"""What a release with applications stores: releases, shared volumes, and the files of tasks."""

import json
from pathlib import Path
from typing import Any

from tests.compat.stored.site import Site
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

_APPLICATION = """
name: storefront
vars: {tag: first}
select: site=x
env: {TAG: "${var.tag}"}
volumes: {uploads: {shared: true}}
exec: [sleep, "600"]
update: {healthy_for: 0s}
---
name: thumbnails
select: site=x
volumes: {uploads: {shared: true}}
exec: [sleep, "600"]
update: {healthy_for: 0s}
"""

#: Its first attempt fails after one step. The second waits for a later release, which has `go-on`.
_STEPS = """
[ -e step ] || { echo "step of attempt $TASK_ATTEMPT" > step; exit 1; }
command -v go-on >/dev/null || { echo waiting; exec sleep 600; }
cat step
"""

#: Only the sealed script, with its argument and its variable, exits with 42.
_SCRIPT = """#!/bin/sh
#SBATCH --chdir=/ --output=/dev/null --export=SEED=40
exit $((SEED + $1))
"""

#: A script can depend only on a number.
CHECKPOINTED = "7"
_UPLOAD, _NOTES = "a customer's picture", "what the task left"


def write(running: Site) -> dict[str, Any]:
    """Stores it all in a cluster with a worker; returns what `check` needs."""
    (running.root / "work/store.yaml").write_text(_APPLICATION)
    for tag in ("first", "second"):
        release = ("--app", "store", "--var", f"tag={tag}", "--message", tag)
        running.as_admin("apply", "-f", "work/store.yaml", *release, "--wait")
    _in_replica(running, "storefront", f'echo "{_UPLOAD}" > "$VOLUME_UPLOADS/picture"')
    running.as_admin("volume", "export", "uploads", "--file", "uploads.tar")

    _apply_job(running, "notes", f"echo {_NOTES} > notes.txt", artifact="./app")
    running.as_admin("job", "wait", "notes")
    _apply_job(running, CHECKPOINTED, _STEPS, retries=3, checkpoint=["step"])
    eventually(
        lambda: "waiting" in _log_of(running, CHECKPOINTED),
        within=LONG_PATIENCE,
        what="the second attempt has started from the checkpoint",
    )
    (running.root / "work/waiting.sbatch").write_text(_SCRIPT)
    script = (f"--dependency=afterok:{CHECKPOINTED}", "work/waiting.sbatch", "2")
    number = running.as_admin("sbatch", "--parsable", *script).strip()
    return {"script": number, "root": str(running.root)}


def relocate(root: Path, written: dict[str, Any]) -> None:
    """Points the records of kept files at the unpacked copy. A real upgrade moves no folder."""
    for record in root.glob("worker/worker/services/kept/*.json"):
        record.write_text(record.read_text().replace(written["root"], str(root)))


def check(running: Site, written: dict[str, Any]) -> None:
    """Asserts that a later release, with its worker connected, goes on from all of it."""
    running.as_admin("cp", "notes.0:notes.txt", "notes.txt")
    assert (running.root / "notes.txt").read_text().strip() == _NOTES

    eventually(
        lambda: running.get("first", f"jobs/{written['script']}")["run"]["ended_ms"],
        within=LONG_PATIENCE,
        what="the waiting script has run",
    )
    assert "step of attempt 1" in _log_of(running, CHECKPOINTED)
    assert "code 42" in running.as_admin("job", "ps", written["script"])

    running.as_admin("app", "rollback", "store", "--wait")
    assert _in_replica(running, "storefront", "echo $TAG") == "first"
    picture = '"$VOLUME_UPLOADS/picture"'
    assert _in_replica(running, "thumbnails", f"cat {picture} && rm {picture}") == _UPLOAD
    running.as_admin("volume", "import", "uploads", "--file", "uploads.tar", "--yes")
    assert _in_replica(running, "thumbnails", f"cat {picture}") == _UPLOAD


def _log_of(running: Site, job: str) -> str:
    return running.request("first", "GET", f"jobs/{job}/logs").text


def _in_replica(running: Site, service: str, script: str) -> str:
    eventually(
        lambda: running.get("first", f"services/{service}")["serving"],
        within=LONG_PATIENCE,
        what=f"{service} serves",
    )
    return running.as_admin("exec", service, "--", "sh", "-c", script).strip()


def _apply_job(running: Site, name: str, script: str, **keys: Any) -> None:
    keys |= {"name": name, "kind": "job", "select": "site=x", "exec": ["sh", "-c", script]}
    (running.root / f"work/{name}.json").write_text(json.dumps(keys))
    running.as_admin("job", "apply", "-f", f"work/{name}.json")
