"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import builtins
import os
from collections.abc import Callable
from typing import Any, BinaryIO

import zlayer_native.client.connection.volumes as original
from zlayer_native._public import public_blocking
from zlayer_native.client.connection.volumes import Volume, VolumeAdoption, VolumeCopy
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterVolumes(ProcessBound):
    """The same as `zlayer_native.ClusterVolumes`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterVolumes = cluster.volumes
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def list(self, *, sizes: bool = False, all_projects: bool = False) -> builtins.list[Volume]:
        """List the volumes, followed by data on the workers' disks that no volume refers to."""
        return self._loop.run(self._inner.list(sizes=sizes, all_projects=all_projects))

    def get(self, name: str) -> Volume:
        """Return a volume, with its folder on its node and its size."""
        return self._loop.run(self._inner.get(name))

    def export(
        self,
        name: str,
        to: str | os.PathLike[str] | BinaryIO,
        *,
        stop: bool = False,
        live: bool = False,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Write a volume as a tar archive to an open file, or atomically to a path."""
        return self._loop.run(
            self._inner.export(name, to, stop=stop, live=live, on_progress=on_progress)
        )

    def import_(
        self,
        name: str,
        source: str | os.PathLike[str] | BinaryIO,
        *,
        node: int | str | None = None,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Replace a volume's data by a tar archive. Its replica restarts once that is unpacked."""
        return self._loop.run(self._inner.import_(name, source, node=node, on_progress=on_progress))

    def move(
        self,
        name: str,
        to: int | str | None = None,
        *,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Move a slot's volumes to a node, or to any that suits. Its replica stops meanwhile."""
        return self._loop.run(self._inner.move(name, to, on_progress=on_progress))

    def adopt(self, name: str, node: int | str | None = None) -> VolumeAdoption:
        """Use data that was found on a node as the volume's data. It needs the scope `admin`."""
        return self._loop.run(self._inner.adopt(name, node))

    def adopt_all(self) -> tuple[VolumeAdoption, ...]:
        """Adopt the found volumes of all projects, except ambiguous ones, which need `adopt`."""
        return self._loop.run(self._inner.adopt_all())

    def remove(self, name: str, *, force: bool = False, node: int | str | None = None) -> None:
        """Delete a volume and its data, or with `node` only the data that was found there."""
        self._loop.run(self._inner.remove(name, force=force, node=node))
