"""Packs the local files of the parts.

`zlayerd apply` leaves the files that declare services and jobs out of an artifact, and the other
commands include them. So one folder has several hashes. If the cluster has any of them, the folder
has not changed, and a part keeps that artifact unless it gets a new version for another reason.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import Part, Shipment
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.documents.local_files import resolve, resolve_inputs
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.model.packing.packing import Contents, Packed, pack


class _SizeMismatch(Exception):
    """The artifact's size differs from the one being looked for, so hashing can be skipped."""


def local_folder(part: Part) -> Path | None:
    """Return the real path of a part's artifact, if that is a local folder."""
    path = part.workload.artifact and part.workload.artifact.path
    return Path(path).resolve() if path and os.path.isdir(path) else None  # noqa: PTH112 - never raises


class Shipper:
    """Packs the artifacts of one `apply`, each only once. Belongs to one event loop."""

    def __init__(self, backend: ApplyBackend) -> None:
        self._backend, self._loop = backend, asyncio.get_running_loop()
        self._packed: dict[tuple[Path, frozenset[str]], Packed] = {}

    async def prepare(self, part: Part) -> None:
        """Pack the local files of a service or job, and replace their paths in its declaration.

        `part.current` must already be set.

        Raises:
            ConfigError: a file can't be read or packed.
        """
        part.shipment, part.if_changed = await in_thread(lambda: self._shipments(part))

    def _shipments(self, part: Part) -> tuple[Shipment, Shipment | None]:
        own = self._shipment(part, part.left_out, self._admit)
        declared = part.current["spec"].get("artifact") if part.current else None
        stored = declared if isinstance(declared, dict) else None
        folder = local_folder(part)
        if not (stored and folder and own.artifact) or stored["sha256"] == own.artifact.sha256:
            return own, None

        def check_size(contents: Contents) -> None:
            if contents.size != stored.get("size"):
                raise _SizeMismatch

        tried = {_files_inside(folder, part.left_out)}
        for left_out in (
            _files_inside(folder, files) for files in _left_out_by_others(part, folder)
        ):
            if left_out not in tried:
                tried.add(left_out)
                # What this command leaves out, such as an `env_file`, may be refused there.
                with contextlib.suppress(_SizeMismatch, ConfigError):
                    packed = self._pack(folder, check_size, left_out)
                    if packed.sha256 == stored["sha256"]:
                        return _with_artifact(own, packed), own
        return own, None

    def _shipment(
        self, part: Part, left_out: frozenset[str], admit: Callable[[Contents], None]
    ) -> Shipment:
        workload, inputs = resolve_inputs(part.workload)
        declarations = left_out | {*map(os.path.realpath, part.files)}
        workload, artifact = resolve(
            workload, admit, lambda path, _: self._pack(path, admit, left_out), declarations
        )
        return Shipment(workload, artifact, inputs)

    def _pack(
        self, source: Path, admit: Callable[[Contents], None], left_out: frozenset[str]
    ) -> Packed:
        key = source.resolve() if source.is_dir() else source, left_out
        if key not in self._packed:
            self._packed[key] = pack(source, admit, without=left_out)
        return self._packed[key]

    def _admit(self, contents: Contents) -> None:
        asyncio.run_coroutine_threadsafe(self._backend.admit(contents), self._loop).result()


def _with_artifact(shipment: Shipment, packed: Packed) -> Shipment:
    declared = shipment.workload
    facts = {"sha256": packed.sha256, "size": packed.size}
    artifact = declared.artifact and declared.artifact.model_copy(update=facts)
    return Shipment(declared.model_copy(update={"artifact": artifact}), packed, shipment.inputs)


def _left_out_by_others(part: Part, artifact: Path) -> Iterator[Iterable[str]]:
    """Yield each set of files that another command would have left out of this artifact.

    The commands are `service apply`, `apply -f FILE` and `apply -f FOLDER`, in this order.
    """
    yield ()
    yield part.files
    with contextlib.suppress(ConfigError):  # That folder could not have been applied.
        yield Sources([str(Path(part.files[0]).parent if part.files else artifact)], {}, []).files


def _files_inside(folder: Path, files: Iterable[str]) -> frozenset[str]:
    real = map(os.path.realpath, files)
    return frozenset(file for file in real if Path(file).is_relative_to(folder))
