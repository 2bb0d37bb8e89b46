"""What a team stores with a release that has projects: volumes, outputs, routes and an image."""

import json
import os
import platform
import shutil
import uuid
from pathlib import Path
from typing import Any

from tests.cluster.containers.registry import Registry
from tests.compat.stored.site import Site, address
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.ports import free_port

PROJECT = "lab"
#: File of the project's token, whose name is `ada`.
TOKEN = "ada.project-token"
MODEL = "the weights"
IN_THE_IMAGE = "a file of the image"

#: Like a database, it takes an empty volume for a new start.
_DATABASE = """
cd "$VOLUME_DATA"
[ -e rows ] || cat /proc/sys/kernel/random/uuid > rows
echo "rows $(cat rows)"
exec sleep 600
"""

_ON_THE_WORKER = {"select": "site=x"}


def as_ada(running: Site, *args: str) -> str:
    """Runs a command with the project's token; returns its output."""
    return running.zlayerd(*args, "--addr", address("first"), "--token-file", TOKEN)


def write(running: Site) -> dict[str, Any]:
    """Stores it all in a cluster with a worker; returns what a later release must find."""
    admin = ("--addr", address("first"), "--token-file", "first/admin.token")
    limits = ("--quota", "cpu=8", "--weight", "2", "--max-priority", "5", "--select", "site=x")
    running.zlayerd("project", "create", PROJECT, *limits, *admin)
    token = ("ada", "--scope", "operate", "--project", PROJECT, "--out", TOKEN)
    running.zlayerd("api-token", "create", *token, *admin)
    # The same name in two projects.
    for project in ("default", PROJECT):
        database = {
            "exec": ["sh", "-c", _DATABASE],
            "volumes": {"data": {}},
            "ports": {"http": "auto"},
            "route": {"host": f"{project}.example.com", "path": "/db"},
            "update": {"healthy_for": "0s"},
        }
        running.send("first", "PUT", f"services/db?project={project}", database | _ON_THE_WORKER)
    train = {"name": "train", "kind": "job", "outputs": ["model.pt"]}
    train["exec"] = ["sh", "-c", f"printf '{MODEL}' > model.pt"]
    (running.root / "work/train.json").write_text(json.dumps(train))
    as_ada(running, "job", "apply", "-f", "work/train.json", "--wait")
    written = {"rows": {project: rows(running, project) for project in ("default", PROJECT)}}
    return written | {"image": _cache_image(running), "machine": platform.machine()}


def rows(running: Site, project: str) -> str:
    """Returns the contents of a project's volume, once its service has printed them."""

    def printed() -> str | None:
        found = running.request("first", "GET", f"services/db/logs?project={project}").text
        _, _, after = found.rpartition("rows ")
        return after[: len(str(uuid.UUID(int=0)))] if "rows " in found else None

    return eventually(printed, within=LONG_PATIENCE, what=f"db of {project} has started")


def _cache_image(running: Site) -> str:
    """Has the worker pull an image, and a service name it; returns its pinned reference."""
    folder = running.scratch / "registry"
    folder.mkdir()
    with Registry(folder, free_port()).running() as registry:
        image = registry.push("box:1", {"/note": IN_THE_IMAGE.encode()})
        pinned = f"{image}@{registry.digests['box:1']}"
        printed = read_image(running, pinned, "first-reader")
        assert IN_THE_IMAGE in printed, printed
        service = {"image": image, "exec": ["/note"], "replicas": 0}
        running.send("first", "PUT", "services/boxed", service | _ON_THE_WORKER)
    return pinned


def read_image(running: Site, image: str, job: str) -> str:
    """Returns the log of a task that prints the image's file."""
    # The image has no program, so that the recorded archive stays small.
    busybox = Path(shutil.which("busybox")).resolve()
    keys = {
        "name": job,
        "kind": "job",
        "image": image,
        "volumes": {"tools": {"host": os.fspath(busybox.parent), "at": "/tools"}},
        "exec": ["/tools/busybox", "cat", "/note"],
    }
    file = running.scratch / f"{job}.json"
    file.write_text(json.dumps(keys | _ON_THE_WORKER))
    admin = ("--addr", address("first"), "--token-file", "first/admin.token")
    running.zlayerd("job", "apply", "-f", str(file), "--wait", "--timeout", "2m", *admin)
    printed = running.zlayerd("job", "logs", job, "0", *admin)
    running.zlayerd("job", "rm", job, "--yes", "--wait", *admin)
    return printed.strip()
