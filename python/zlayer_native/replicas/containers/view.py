"""What a container sees of its host: system folders, its own folders, and none of the daemon's."""

import contextlib
import os
import stat
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.replicas.account import Root
from zlayer_native.replicas.containers import oci
from zlayer_native.replicas.inherited import linked_python
from zlayer_native.replicas.workdir import without_own_links
from zlayer_native.system.files import presence
from zlayer_native.system.processes import own_package

#: Empty folders that each run gets on disk: a sandbox's /tmp, and the `TMPDIR` of a task.
TMP, TASK_TMP = "tmp", "task"
#: Where daemons keep their settings, and tools their logins for indexes and registries.
_SYSTEM_SECRETS = (
    "/etc/zlayer /etc/systemd/system /etc/containers /etc/apt/auth.conf /etc/apt/auth.conf.d"
    " /etc/pip.conf /etc/uv /etc/npmrc"
)
_HOME_SECRETS = ".netrc .git-credentials .npmrc .pip .docker .ssh"
_CONFIG_SECRETS = "pip uv containers zlayer zlayerd"
_VARIABLES_NAMING_SECRETS = (
    "CREDENTIALS_DIRECTORY NETRC PIP_CONFIG_FILE SSL_CLIENT_CERT UV_CONFIG_FILE ZLAYER_TOKEN_FILE"
)


def configuration(
    root: Root, folder: Path, cwd: str, own_mounts: Sequence[oci.Mount], memory_bytes: int = 0
) -> dict[str, Any]:
    """Return the configuration of a container with these mounts.

    `folder` is the host folder that has the temporary folders of the container's runs.
    """
    if root.layers:
        mounts = oci.read_only(["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"])
    else:
        mounts = [*_sandbox_mounts(), *(oci.bind(folder / TMP, at) for at in ("/tmp", "/var/tmp"))]  # noqa: S108
    # Of two mounts at the same path, the replica's own wins.
    mounts = [*{mount["destination"]: mount for mount in (*mounts, *own_mounts)}.values()]
    private = [*root.private, *_credentials()]
    if not root.layers and root.user.uid == os.geteuid():
        private += _closed_to_others("/etc")
    hidden = sorted({*_container_paths(private, mounts)})
    # crun masks paths after it has mounted everything, so masking the data folder would also hide
    # the replica's own folders inside it. Cover such a parent with an empty tmpfs instead.
    around = [
        at for at in hidden if any(mount["destination"].startswith(f"{at}/") for mount in mounts)
    ]
    mounts += [oci.virtual_mount("tmpfs", at, "mode=755", "size=4k") for at in around]
    config = oci.configuration(root.user, cwd, mounts, memory_bytes)
    config["linux"]["maskedPaths"] += [at for at in hidden if at not in around]
    config["root"]["readonly"] = not root.layers
    return config


def container(root: Root, folder: Path, config: dict[str, Any]) -> dict[str, Any]:
    """Build the `container` settings for the guard; `scratch` lists the empty folders to mount."""
    sources = {mount["source"] for mount in config["mounts"]}
    scratch = [name for name in (TMP, TASK_TMP) if str(folder / name) in sources]
    return oci.container(folder, config, root.layers) | {"scratch": scratch}


def environment_mounts(venv: str | Path) -> list[oci.Mount]:
    """Return the mounts of a virtual environment, and of the Python that it was made with."""
    python = Path(venv, "bin/python")
    bases = {python.resolve(), python.readlink() if presence.is_symlink(python) else python}
    prefixes = (path.parent.parent for path in bases if path.is_absolute())
    sources = {str(path): real for path in prefixes if _is_python(real := os.path.realpath(path))}
    # A package's build may have pointed `bin/python` at a Python in another user's private home, so
    # any Python but the worker's is opened with the replica's rights.
    foreign = {*sources.values()} - {*map(os.path.realpath, (sys.prefix, sys.base_prefix))}
    real = without_own_links(venv)  # A package's build may have replaced the environment.
    sources |= {str(venv): real, real: real}
    mounts = [
        oci.pinned_mount(sources[at], at, read_only=True) for at in sorted(sources.keys() - {"/"})
    ]
    return oci.anchored(mounts, dict.fromkeys(foreign, "/"))


def _is_python(prefix: str) -> bool:
    return any(Path(prefix).glob("lib*/py*/os.py"))


def _sandbox_mounts() -> list[oci.Mount]:
    """Return a sandbox's system mounts, including the worker's Python wherever it is installed."""
    package, resolver = own_package.FOLDER, os.path.realpath("/etc/resolv.conf")
    system = oci.system_folders()
    seen = tuple(f"{mount['destination']}/" for mount in system)
    more = environment_mounts(os.path.realpath(sys.prefix))
    if linked := linked_python():
        more += environment_mounts(linked.parents[1])
    more += oci.read_only([sys.prefix, sys.base_prefix, str(package), resolver])
    return system + [mount for mount in more if not f"{mount['destination']}/".startswith(seen)]


def _credentials() -> Iterator[str]:
    home, get = os.environ.get("HOME") or "/", os.environ.get
    configs = [get("XDG_CONFIG_HOME") or f"{home}/.config"]
    configs += (get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")
    yield from (*_SYSTEM_SECRETS.split(), f"{sys.prefix}/pip.conf")
    yield from (f"{home}/{name}" for name in _HOME_SECRETS.split())
    yield from (f"{config}/{name}" for config in configs for name in _CONFIG_SECRETS.split())
    yield from filter(None, map(get, _VARIABLES_NAMING_SECRETS.split()))


def _closed_to_others(folder: str) -> Iterator[str]:
    """Yield the paths that only the worker's account may read, such as /etc/shadow for root."""
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        for entry in (entry for entry in entries if not entry.is_symlink()):
            with contextlib.suppress(OSError):
                if not entry.stat().st_mode & stat.S_IROTH:
                    if os.access(entry, os.R_OK):
                        yield entry.path
                elif entry.is_dir():
                    yield from _closed_to_others(entry.path)


def _container_paths(private: Iterable[str], mounts: Sequence[oci.Mount]) -> Iterator[str]:
    """Yield each path at which the container would see one of the `private` paths."""
    real_paths = [f"{os.path.realpath(path)}/" for path in private if os.access(path, os.F_OK)]
    for mount in mounts:
        source = mount["source"] if "pinned" in mount else os.path.realpath(mount["source"])
        source = source.rstrip("/")
        below = (path[len(source) :] for path in real_paths if path.startswith(f"{source}/"))
        yield from (os.path.normpath(mount["destination"] + rest) for rest in below)
