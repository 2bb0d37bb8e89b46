"""Runs Podman with a private store, to resolve, pull and remove images. Runs in the helper."""

import base64
import contextlib
import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from zlayer_native.model.scalars.image_reference import NODE_ARCHES
from zlayer_native.model.scalars.sizes import size_text
from zlayer_native.replicas.containers.oci import json_memfd
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.files.deletion import delete_tree, temporary_folder
from zlayer_native.system.files.state_files import read_state

#: Seconds without progress after which a pull is abandoned. There is no limit on the total time.
_STALL_SECS = 120.0
#: Minimum bytes that Podman must write to count as making progress, since it writes a few even when
#: idle.
_PROGRESS_BYTES = 4096
_POLL_SECS = 0.5
_PASSED = re.compile(
    r"(?i:(HTTPS?|ALL|NO)_PROXY)|SSL_CERT_(FILE|DIR)|PATH|CONTAINERS_REGISTRIES_CONF"
)
_LOOPBACK = re.compile(r"(localhost|127(\.\d+){3})(:\d+)?")
_ENGINE = '[engine]\nlock_type="file"\nevents_logger="none"\ncgroup_manager="cgroupfs"\n'
_MISSING = re.compile(r"manifest unknown|name unknown|StatusCode: 404|: not found|was deleted")
_REFUSED = re.compile(r"unauthorized|(?<!permission )denied|invalid username|403 \(?Forbidden")
_UNUSABLE = re.compile(r"no image found in|unsupported|invalid (reference|tar)|too many layers")


def prepare_store(folder: Path) -> None:
    """Write the settings, and delete Podman's state other than images.

    Podman must not be running.
    """
    folder.mkdir(0o700, parents=True, exist_ok=True)
    for name in (
        "run",
        "tmp",
        "store/libpod",
        "former",
    ):  # They don't survive a reboot or a move.
        delete_tree(folder / name)
    (folder / "store/db.sql").unlink(missing_ok=True)
    for name in ("run", "tmp"):
        (folder / name).mkdir(0o700)
    (folder / "containers.conf").write_text(_ENGINE)


class _Podman:
    """Runs Podman for one image, with one login. `scratch` is an empty folder."""

    def __init__(
        self, folder: str, scratch: str, image: str = "", login: str | None = None
    ) -> None:
        self._folder, self._scratch, self._login = folder, scratch, login
        self._name, self._registry = image.partition("@")[0], image.partition("/")[0]
        self._env = {name: value for name, value in os.environ.items() if _PASSED.fullmatch(name)}
        # A separate home: the worker account's logins must not be available to everyone's services.
        self._env |= {"HOME": f"{folder}/run", "XDG_RUNTIME_DIR": f"{folder}/run"}
        self._env |= {"TMPDIR": scratch, "CONTAINERS_CONF": f"{folder}/containers.conf"}
        if _LOOPBACK.fullmatch(self._registry):
            file = self._env["CONTAINERS_REGISTRIES_CONF"] = f"{scratch}/registries.conf"
            Path(file).write_text(f'[[registry]]\nlocation="{self._registry}"\ninsecure=true\n')
        # A private mount namespace, so that a kill leaves no mount. `--runroot` is limited to 50
        # characters.
        self._command = [
            "unshare",
            "--mount",
            "podman",
            "--storage-driver=overlay",
            "--runroot=run",
        ]
        self._command += [f"--root={folder}/store", f"--tmpdir={folder}/run/libpod"]
        self._command += [f"--network-config-dir={folder}/run/networks"]
        if os.geteuid() != 0:
            # A single user id, as in the launcher, so that the account needs no subordinate ids.
            self._command.insert(1, "--map-root-user")
            self._command.append("--storage-opt=overlay.ignore_chown_errors=true")
            self._env["_CONTAINERS_USERNS_CONFIGURED"] = "done"
            self._env["_CONTAINERS_ROOTLESS_UID"] = str(os.geteuid())
            self._env["_CONTAINERS_ROOTLESS_GID"] = str(os.getegid())

    def run(self, *words: str, watch: Callable[[int], None] = lambda _: None) -> str:
        """Run Podman and return its output. `watch` gets its pid periodically, and may raise."""
        with (
            json_memfd({"auths": self._logins()}) as logins,
            subprocess.Popen(  # noqa: S603 - the reference was checked
                [*self._command, *words],
                cwd=self._folder,
                env=self._env | {"REGISTRY_AUTH_FILE": f"/proc/self/fd/{logins}"},
                pass_fds=[logins],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                errors="replace",
            ) as child,
            contextlib.ExitStack() as exits,
        ):
            exits.callback(child.kill)
            while True:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    output, errors = child.communicate(timeout=_POLL_SECS)
                    break
                watch(child.pid)
        if child.returncode:
            raise self._failure(" ".join(errors.rpartition("Error: ")[2].split()))
        return output

    def _logins(self) -> dict[str, Any]:
        if self._login is None:
            return {}
        text = self._login.removeprefix("\ufeff").strip()
        if not text.startswith("{") and ":" in text:
            return {self._registry: {"auth": base64.b64encode(text.encode()).decode()}}
        with contextlib.suppress(ValueError, TypeError, KeyError):
            if any((logins := dict(json.loads(text)["auths"])).values()):
                return logins
            reason = (
                "the secret's config.json has no login, as when Docker uses a credential helper"
            )
            raise Failure(f"{reason}: store USER:PASSWORD instead", "version")
        raise Failure("the secret must be USER:PASSWORD, or Docker's config.json", "version")

    def _failure(self, text: str) -> Failure:
        if "no space left" in text or "quota exceeded" in text:
            return Failure(f"{self._name}: the disk is full", "disk")
        if _MISSING.search(text):
            reason = "the registry has no such image, tag or digest"
        elif not _REFUSED.search(text):
            blame: Any = "unsupported" if _UNUSABLE.search(text) else "node"
            return Failure(f"{self._name}: {_last_causes(text)}", blame)
        elif self._login is None:
            reason = (
                "the registry wants a login, or has no such image: check it, or set image_secret"
            )
        else:
            reason = "the registry refuses the login of image_secret, or has no such image"
        return Failure(f"{self._name}: {reason}", "version")


def _last_causes(text: str) -> str:
    """Return the end of an error message. Podman lists causes from the outside in."""
    end = text[-160:]
    return text if end == text else end.partition(": ")[2] or end


def resolve(folder: str, image: str, login: str | None) -> dict[str, str]:
    """Return the digests that a tag refers to, by architecture. `folder` must be empty."""
    prepare_store(Path(folder))
    podman = _Podman(folder, str(Path(folder, "tmp")), image, login)
    listed = None
    with contextlib.suppress(Failure):  # This works only for multi-architecture images.
        listed = json.loads(podman.run("manifest", "inspect", image)).get("manifests")
    if not listed:
        list_id = podman.run("manifest", "create", "localhost/list").strip()
        podman.run("manifest", "add", "--all", list_id, f"docker://{image}")
        listed = json.loads(podman.run("manifest", "inspect", list_id))["manifests"]
    digests: dict[str, str] = {}
    # The lowest variant runs on all processors of its architecture.
    for manifest in sorted(
        listed or (), key=lambda manifest: manifest.get("platform", {}).get("variant", "")
    ):
        if manifest.get("platform", {}).get("os") == "linux":
            arch = manifest["platform"]["architecture"]
            digests.setdefault(NODE_ARCHES.get(arch, arch), manifest["digest"])
    if not digests:
        raise Failure(f"{image} is not an image for Linux", "version")
    return digests


def pull(
    folder: str,
    image: str,
    login: str | None,
    *,
    max_bytes: int,
    output: Callable[[str], None],
    stall_secs: float = _STALL_SECS,
) -> dict[str, Any]:
    """Pull an image; return its `id`, `size`, `layers` and `config`. `output` gets the progress."""
    name = image.partition("@")[0]
    seen, since = 0, time.monotonic()
    limit = f"this node's services.image_cache_size of {size_text(max_bytes)}"
    too_large = Failure(f"{name} is larger than {limit}", "unsupported")

    def watch(pid: int) -> None:
        nonlocal seen, since
        fetched = trees.size_of(Path(scratch))
        written = max(fetched, _bytes_written(pid))
        # Podman writes each byte three times: as a download, into a pipe, and unpacked.
        if fetched > max_bytes or written > 4 * max_bytes:
            raise too_large
        if written >= seen + _PROGRESS_BYTES:
            seen, since = written, time.monotonic()
            output(f"{fetched >> 20} MiB")
        elif time.monotonic() - since > stall_secs:
            raise Failure(f"{name}: the registry has sent nothing for {stall_secs:g} s", "node")

    with temporary_folder(parent=Path(folder, "tmp")) as scratch:
        podman = _Podman(folder, str(scratch), image, login)
        pulled = podman.run("pull", "--quiet", f"docker://{image}", watch=watch).split()[-1]
        (details,) = json.loads(podman.run("image", "inspect", pulled))
        trees.sweep(str(scratch), must_sync=True)
    arch = NODE_ARCHES.get(details["Architecture"], details["Architecture"])
    node_arch = os.uname().machine
    if arch != node_arch:
        raise Failure(f"{name} is built for {arch}, and this node is {node_arch}", "unsupported")
    if details["Size"] > max_bytes:
        raise too_large
    data = details["GraphDriver"]["Data"] or {}
    listed = f"{data.get('UpperDir')}:{data.get('LowerDir')}"
    if not (layers := re.findall(r"/(overlay/\w+/diff)(?::|$)", listed)):
        raise Failure(f"{name} has no files", "version")
    return {
        "id": pulled,
        "size": details["Size"],
        "layers": layers,
        "config": details["Config"] or {},
    }


def health_check_of(folder: Path, image_id: str) -> Any:
    """Return the `Healthcheck` of a stored image. `inspect` drops that of an OCI image."""
    name = base64.b64encode(f"sha256:{image_id}".encode()).decode()
    with contextlib.suppress(OSError):
        stored = read_state(folder / "store/overlay-images" / image_id / f"={name}", dict)
        if stored and isinstance(config := stored.get("config"), dict):
            return config.get("Healthcheck")
    return None


def _bytes_written(pid: int) -> int:
    try:
        return int(Path(f"/proc/{pid}/io").read_text().split()[3])
    except OSError:
        return 0


def evict(folder: str, kept: list[str]) -> None:
    """Remove all images except those with these ids, and the remains of interrupted pulls."""
    prepare_store(Path(folder))
    podman = _Podman(folder, str(Path(folder, "tmp")))
    stored = re.findall(r"\w{64}", podman.run("images", "--all", "--quiet", "--no-trunc"))
    if others := {*stored} - {*kept}:
        podman.run("rmi", "--force", "--no-prune", *others)
    if not kept:
        delete_tree(Path(folder, "store"))
