"""The contents of `zlayerd debug bundle`: API responses, and information about this machine.

All content passes through `_without_secrets`. Files in the data directory are listed, but never
read.
"""

import contextlib
import io
import json
import os
import platform
import resource
import stat
import tarfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Any

from zlayer_native.cli.verbs.events import EventFilter, newest
from zlayer_native.cli.verbs.version import versions
from zlayer_native.client.admin.join_tokens import list_tokens
from zlayer_native.client.generated.paths import METRICS
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import list_clients, list_nodes
from zlayer_native.client.http.paging import list_services
from zlayer_native.errors import ZLayerError
from zlayer_native.model.reporting.redaction import redacted
from zlayer_native.model.workload.private_parts import (
    HIDDEN,
    env_values,
    program_name,
    without_private_parts,
)
from zlayer_native.system.files.limited_input import opened, too_large
lazy from zlayer_native.cli.verbs.daemons.server import resolve_as_server
lazy from zlayer_native.enrollment.profile import cpu_cores, memory_bytes
lazy from zlayer_native.node.config import resolve, show_resolved

#: Folder of all files in the archive.
_FOLDER = "zlayerd-debug"
#: Number of recent events to include; a few hours of a busy fleet.
_EVENTS_MAX = 5000
#: Bytes to include from the end of a log; about a day at level info.
_LOG_BYTES_MAX = 16 * 1024 * 1024
#: Bytes of a log that are read from a pipe, to find its end.
_STREAM_BYTES_MAX = 1024 * 1024 * 1024
#: Files of a data folder that are listed.
_LISTED_MAX = 10_000
#: Fields with free text.
_MESSAGES = frozenset({"detail", "message", "notes", "text", "waits"})
#: Minimum length of a variable's value for redaction. Shorter values, such as `1` or `true`, would
#: match everywhere.
_VALUE_CHARACTERS_MIN = 6

_LIMITS = ("RLIMIT_NOFILE", "RLIMIT_NPROC", "RLIMIT_MEMLOCK", "RLIMIT_CORE", "RLIMIT_AS")


class Bundle:
    """Files of a bundle, and why some are missing."""

    def __init__(self) -> None:
        #: Contents by name.
        self.files: dict[str, str] = {}
        #: For each file that is missing from the bundle, the reason.
        self.problems: dict[str, str] = {}
        #: Values of the services' variables, the longest first.
        self._values: list[str] = []

    def add_machine(self, config: Path | None) -> None:
        """Add this machine's versions, resources and daemon configuration."""
        self._add("machine/versions.json", versions)
        self._add("machine/machine.json", _machine)
        self._add("machine/configuration.txt", lambda: _configuration(config))
        self._add("machine/data-folder.txt", lambda: _listing(config))

    def add_log(self, file: str) -> None:
        """Add the end of a log; `-` is standard input."""
        name = "standard-input" if file == "-" else file.strip("/").replace("/", "-")
        self._add(f"logs/{name}", lambda: _read_log_tail(file))

    def add_cluster(self, remote: Remote) -> None:
        """Add the cluster's state from one server, and record each request that fails."""
        try:
            api = remote.connect()
        except ZLayerError as error:
            self.problems["cluster"] = redacted(str(error))
            return
        with api:
            self._add("cluster/status.json", api.overview_status)
            if "cluster/status.json" in self.problems:
                return  # The other requests would time out too.
            self._add("cluster/services.json", lambda: self._remember_env_values(_services(api)))
            self._add("cluster/ready.json", lambda: {"is_ready": api.is_ready()})
            self._add("cluster/servers.json", api.servers_index)
            self._add("cluster/feature-level.json", api.servers_feature_level)
            self._add("cluster/nodes.json", lambda: list_nodes(api))
            self._add("cluster/clients.json", lambda: list_clients(api))
            self._add("cluster/tokens.json", lambda: list_tokens(api))
            self._add("cluster/locks.json", api.locks_index)
            self._add("cluster/events.json", lambda: newest(api, EventFilter(), _EVENTS_MAX))
            self._add("cluster/metrics.txt", lambda: _metrics(api))

    def _remember_env_values(self, services: dict[str, Any]) -> dict[str, Any]:
        """Remember these services' variables, so that later files are redacted."""
        values = {value for value in env_values(services) if len(value) >= _VALUE_CHARACTERS_MIN}
        self._values = sorted(values, key=len, reverse=True)
        return services

    def _add(self, name: str, read: Callable[[], object]) -> None:
        try:
            content = without_private_parts(read())
        except ZLayerError as error:
            self.problems[name] = redacted(str(error))
            return
        except OSError as error:
            self.problems[name] = f"{error.filename}: {error.strerror}"
            return
        content = _without_secrets(content, self._values, is_message=name.startswith("logs/"))
        is_text = isinstance(content, str)
        self.files[name] = content if is_text else json.dumps(content, indent=1) + "\n"

    def packed(self) -> bytes:
        """Return the archive: a gzipped tar."""
        packed = io.BytesIO()
        missing = {"missing.json": json.dumps(self.problems, indent=1) + "\n"}
        with tarfile.open(fileobj=packed, mode="w:gz") as archive:
            for name, content in sorted({**self.files, **missing}.items()):
                encoded = content.encode(errors="backslashreplace")
                entry = tarfile.TarInfo(f"{_FOLDER}/{name}")
                entry.size = len(encoded)
                entry.mtime = int(time.time())
                entry.mode = 0o600
                archive.addfile(entry, io.BytesIO(encoded))
        return packed.getvalue()


def _without_secrets(content: Any, values: Sequence[str], *, is_message: bool = True) -> Any:
    """Copy a document with anything like a token masked, and with `values` masked in messages.

    A worker of an earlier version, or a program, may quote a variable in an error.
    """
    if isinstance(content, str):
        for value in values if is_message else ():
            content = content.replace(value, HIDDEN)
        return redacted(content)
    if isinstance(content, list | tuple):
        return [_without_secrets(item, values, is_message=is_message) for item in content]
    if not isinstance(content, dict):
        return content
    return {
        key: _without_secrets(value, values, is_message=key in _MESSAGES)
        for key, value in content.items()
    }


def _services(api: Api) -> dict[str, Any]:
    names = [service["name"] for service in list_services(api)["items"]]
    return {"items": [api.services_show(name, why=True) for name in names]}


def _metrics(api: Api) -> str:
    with api.stream(METRICS, {}) as response:
        return b"".join(response.iter_bytes()).decode(errors="replace")


def _machine() -> dict[str, Any]:
    return {
        "host": platform.node(),
        "kernel": platform.version(),
        "cpu_cores": cpu_cores(),
        "memory_bytes": memory_bytes(),
        "load": os.getloadavg(),
        "time_ms": int(time.time() * 1000),
        "monotonic_s": time.monotonic(),
        "user_id": os.geteuid(),
        "limits": {name: resource.getrlimit(getattr(resource, name)) for name in _LIMITS},
    }


def _configuration(config: Path | None) -> str:
    resolved = resolve_as_server(config)
    if command := resolved.config.ca.passphrase_command:
        ca = resolved.config.ca.model_copy(update={"passphrase_command": program_name(command)})
        resolved = replace(resolved, config=resolved.config.model_copy(update={"ca": ca}))
    return show_resolved(resolved)


def _listing(config: Path | None) -> str:
    """List the data folder: mode, owner, size, time and name of each file."""
    folder = resolve(config).config.data_dir
    lines = [f"{folder}\n"]
    folder.stat()  # Raises if the directory can't be read.
    # Files may vanish while the daemon runs. Unlike `rglob`, `walk` skips them.
    paths = (Path(above, name) for above, *names in os.walk(folder) for name in chain(*names))
    for path in sorted(paths)[:_LISTED_MAX]:
        try:
            status = path.lstat()
        except FileNotFoundError:
            continue
        when = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(status.st_mtime))
        mode = stat.filemode(status.st_mode)
        name = path.relative_to(folder)
        lines.append(f"{mode} {status.st_uid}:{status.st_gid} {status.st_size:>12} {when} {name}\n")
    return "".join(lines)


def _read_log_tail(file: str) -> str:
    """Read the end of a log: a file, a pipe or standard input."""
    with opened(Path(file)) as log:
        skipped = 0
        with contextlib.suppress(OSError):  # A pipe is read from its start.
            skipped = max(0, os.fstat(log.fileno()).st_size - _LOG_BYTES_MAX - log.tell())
            log.seek(skipped, os.SEEK_CUR)
        before = b""
        last = b""
        size = 0
        while piece := log.read(_LOG_BYTES_MAX):
            before, last, size = last, piece, size + len(piece)
            if size > _STREAM_BYTES_MAX:
                raise too_large(Path(file), _STREAM_BYTES_MAX)
    content = (before + last)[-_LOG_BYTES_MAX:]
    if skipped or size > len(content):
        # Drop the partial first line: a truncated secret would not be redacted.
        content = content.partition(b"\n")[2]
    return content.decode(errors="backslashreplace")
