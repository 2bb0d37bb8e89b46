"""Gives a replica its `env_from_secret` and its `files`."""

import asyncio
import base64
import contextlib
import functools
from collections.abc import Mapping, Set
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.assigned import name_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.replicas.supplying.cluster_ca import CA_FILE, ClusterCaFiles
from zlayer_native.replicas.workdir import private_link
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.private_folders import PrivateFolders
lazy from zlayer_native.replicas.supplying.certificates import check_certificates

_KIND = "files"
#: Maximum concurrent requests: below a server's limit per worker.
_REQUESTS_MAX = 8
#: The file that tells a task why it is stopped, and the seconds that a stop waits to write it.
_CAUSE_FILE, _CAUSE_SECS = ".stop-cause", 2.0

_log = get_logger("zlayer_native.replicas.secrets")


class SecretsProvider:
    """Fetches secrets over the worker's session, and writes files; a `Provider`.

    Args:
        session: this worker's session.
        folder: the guard's folder.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
    """

    def __init__(self, session: Session, folder: Path, data_dir: Path) -> None:
        self._session = session
        self._folder, self._data_dir = folder, data_dir
        self._requests = asyncio.Semaphore(_REQUESTS_MAX)
        self._folders = (
            self._open_folders() if presence.is_symlink(private_link(folder, _KIND)) else None
        )
        self._ca_files = ClusterCaFiles(session)
        self._has_earlier_files = self._folders is not None

    def wants(self, replica: NewReplica) -> bool:  # noqa: D102 - see Provider
        return bool(replica["spec"].get("env_from_secret") or replica["spec"].get("files"))

    async def provide(self, replica: NewReplica, ids: Ids | None) -> Mapping[str, str]:  # noqa: D102
        spec, fence = replica["spec"], replica["fence"]
        named = spec.get("env_from_secret", {})
        files: Mapping[str, Any] = spec.get("files", {})
        names = {*named.values(), *(file["secret"] for file in files.values() if "secret" in file)}
        values = {name: await self._fetch(fence, name) for name in sorted(names)}
        variables = {variable: _text(name, values[name]) for variable, name in named.items()}
        if not files:
            return variables
        contents = {
            name: values[file["secret"]] if "secret" in file else base64.b64decode(file["content"])
            for name, file in files.items()
        }
        if CA_FILE in contents:
            contents[CA_FILE] = self._session.ca_pem.encode()
        await _check(replica, contents)
        bulkhead = Bulkhead.of(replica)
        activity = "writing its files"
        modes = spec.get("files_mode", {})
        folders = self._folders = self._folders or self._open_folders()
        try:
            if spec.get("image") and ids is None:  # Its entrypoint may change to another user.
                path = await bulkhead.call(
                    activity, folders.write_for_image, fence, contents, modes
                )
            else:
                path = await bulkhead.call(activity, folders.write, fence, contents, ids, modes)
        except OSError as error:
            message = f"{NODE_FAULT}its files can't be written: {error}"
            raise CannotStart(message, is_early=True, cause="node") from None
        if CA_FILE in contents:
            self._ca_files.watch(folders)
        if any("secret" in file for file in files.values()) and folders.is_on_disk(path):
            _log.warning(
                "a replica's secret files are on disk: this machine has no writable tmpfs",
                replica=name_of(replica),
                folder=str(path),
                hint="mount one at /dev/shm",
            )
        return {**variables, "REPLICA_FILES": str(path)}

    async def check_successor(self, successor: NewReplica) -> None:
        """Check the certificates of the version that will replace a running replica.

        Raises:
            CannotStart: one doesn't match its key or, with `is_early`, a secret can't be fetched
                yet.
        """
        spec = successor["spec"]
        contents: dict[str, bytes] = {}
        for name in {name for pair in spec.get("certificates", {}).items() for name in pair}:
            file: Any = spec["files"][name]
            if "content" in file:
                contents[name] = base64.b64decode(file["content"])
                continue
            try:
                contents[name] = await self._fetch(
                    successor["fence"], file["secret"], of_successor=True
                )
            except CannotStart as error:  # An election must not roll the version back.
                raise CannotStart(str(error), is_early=True, cause="node") from None
        await _check(successor, contents)

    async def text(self, fence: int, of_successor: bool, name: str) -> str:
        """Return a secret of a replica, or of its successor, as the text of a variable."""
        return _text(name, await self._fetch(fence, name, of_successor=of_successor))

    async def write_stop_cause(self, fence: int, cause: str) -> None:
        """Tell a task with `files` why it is about to be stopped. It is stopped in any case."""
        if self._folders is not None:
            write = functools.partial(
                self._folders.replace, fence, _CAUSE_FILE, f"{cause}\n".encode()
            )
            with contextlib.suppress(OSError):
                await Bulkhead("").call("writing the cause of a stop", write, secs=_CAUSE_SECS)

    def keep_only(self, fences: Set[int]) -> None:  # noqa: D102 - see Provider
        if self._folders is not None:
            self._folders.keep_only(fences)
            if self._has_earlier_files:
                self._has_earlier_files = False
                self._ca_files.watch(self._folders)

    async def close(self) -> None:  # noqa: D102 - see Provider
        self._ca_files.close()
        if self._folders is not None:
            await self._folders.wait_for_removals()

    def _open_folders(self) -> PrivateFolders:
        return PrivateFolders(self._folder, _KIND, self._data_dir)

    async def _fetch(self, fence: int, name: str, *, of_successor: bool = False) -> bytes:
        try:
            async with self._requests:
                with contextlib.closing(self._session.client()) as client:
                    if of_successor:
                        return await client.replica_material(fence, {"successor_secret": name})
                    return await client.replica_material(fence, {"secret": name})
        except ZLayerError as error:
            message = f"waits for secret {name}: {str(error).removeprefix('request: ')}"
            raise CannotStart(message, is_early=True) from None


async def _check(replica: NewReplica, contents: Mapping[str, bytes]) -> None:
    if (spec := replica["spec"]).get("certificates"):
        await Bulkhead.of(replica).call(
            "checking its certificates", check_certificates, spec, contents
        )


def _text(name: str, value: bytes) -> str:
    """Decode a secret for a variable, dropping trailing line breaks such as `echo` adds."""
    try:
        if "\0" not in (text := value.decode()):
            return text.rstrip("\r\n")
    except UnicodeDecodeError:
        pass
    raise CannotStart(f"secret {name} is not UTF-8 text, or has a NUL byte: pass it as a file")
