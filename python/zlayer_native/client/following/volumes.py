"""The backend protocol for named volumes, and moving all volumes off a node."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Protocol, TypedDict
lazy import os
lazy import stat

from zlayer_native.errors import ZLayerError
from zlayer_native.system.log import get_logger
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated.documents import (
    VolumeAdopted,
    VolumeCopied,
    VolumeRemoved,
    VolumesAdopted,
    VolumesAnswer,
    VolumeSummary,
)
lazy from zlayer_native.model.workload.workload import Workload


class TransferProgress(TypedDict, total=False):
    """A `note` for the user, or the bytes `done` of an estimated `whole`."""

    note: str
    done: int
    whole: int | None


#: Progress callback.
type Tell = Callable[[TransferProgress], Awaitable[None]]
type Write = Callable[[bytes], Awaitable[None]]


class VolumeBackend(Protocol):
    """Parameters and documents are those of the HTTP API. A node is its id or its name."""

    async def listing(self, *, sizes: bool) -> VolumesAnswer:
        """Return the volumes that the cluster records as `items`, and other data as `found`."""

    async def show(self, name: str) -> VolumeSummary:
        """Return a recorded volume, with its path and size."""

    async def on_node(self, node_id: int) -> Sequence[VolumeSummary]:
        """Return the volumes of one node, of all projects that the caller may see."""

    async def remove(self, name: str, *, force: bool, node: int | str | None) -> VolumeRemoved:
        """Delete a volume, or with `node` only the unrecorded data of that name on this node."""

    async def adopt(self, name: str, node: int | str | None) -> VolumeAdopted:
        """Use data that was found on a node as the volume's data."""

    async def adopt_all(self) -> VolumesAdopted:
        """Adopt all found data that belongs unambiguously to one volume."""

    async def export(
        self, name: str, write: Write, report_progress: Tell, *, stop: bool, live: bool
    ) -> VolumeCopied:
        """Write a volume's archive. Without `stop` or `live`, fail if the data changes."""

    async def import_(
        self,
        name: str,
        chunks: AsyncIterator[bytes],
        report_progress: Tell,
        *,
        node: int | str | None,
        size: int | None,
    ) -> VolumeCopied:
        """Replace a volume's data by an archive."""

    async def move(
        self, name: str, report_progress: Tell, *, to: int | str | None, project: str | None = None
    ) -> VolumeCopied:
        """Move the volumes of a slot, and those that have to be on the same node."""

    async def announce(self, users: Sequence[Workload]) -> None:
        """Check that these services and jobs can share their volumes, before any is applied.

        The cluster then places each new shared volume on a node that suits all of its users.
        """


def logging_progress_callback(on_progress: Callable[[int, int | None], None] | None = None) -> Tell:
    """Return a `Tell` that logs notes, and passes progress on."""

    async def tell(news: TransferProgress) -> None:
        if "note" in news:
            get_logger("zlayer_native.cluster.volumes").warning(news["note"])
        elif on_progress is not None and "done" in news:
            on_progress(news["done"], news["whole"])

    return tell


async def move_off(
    volumes: VolumeBackend, node_id: int, tell_of: Callable[[str], Tell]
) -> AsyncGenerator[tuple[VolumeSummary, VolumeCopied | ZLayerError]]:
    """Move all volumes off a node. The volumes of one slot, such as `web.0`, move together.

    For each move, yield one of its volumes with the result or the error.
    """
    slots = {
        (item["project"], item["service"] or item["name"], item["slot"], item.get("shared")): item
        for item in await volumes.on_node(node_id)
    }
    moved: set[tuple[str, str]] = set()
    for slot in slots.values():
        if (slot["project"], slot["name"]) in moved:  # It has already moved with a shared volume.
            continue
        try:
            done = await volumes.move(
                slot["name"], tell_of(slot["name"]), to=None, project=slot["project"]
            )
        except ZLayerError as error:
            yield slot, error
        else:
            moved.update((slot["project"], name) for name in done["names"])
            yield slot, done


async def move_failure(
    volumes: VolumeBackend,
    before: VolumeSummary,
    done: VolumeCopied,
    watch: Callable[[str, int | None], Awaitable[str | None]],
) -> str | None:
    """Wait for the users of moved volumes; describe the first that fails, and the way back.

    Args:
        volumes: the backend.
        before: one of the volumes, before the move.
        done: the result of the move.
        watch: `start_failure` on the new node, for a service of the volumes' project and a slot.
    """
    name, source, project = before["name"], before["node_id"], done["project"]
    if source == done["node_id"]:
        return None
    users: list[tuple[str, int | None]] = []
    for volume in await volumes.on_node(done["node_id"]):
        if volume["project"] != project or volume["name"] not in done["names"]:
            continue
        if volume.get("shared"):
            users += [(user, None) for user in volume["users"]]
        elif volume["state"] != "unused":
            users.append((volume["service"], volume["slot"]))
    for service, slot in dict.fromkeys(users):
        if failure := await watch(service, slot):
            return (
                f"{failure}; `zlayerd volume move {name} --to {source} --project {project}` moves"
                " it back"
            )
    return None


async def read_chunks(read: Callable[[int], bytes]) -> AsyncIterator[bytes]:
    """Yield a file's chunks. A detached thread reads them, because a pipe may block forever."""
    while chunk := await in_thread(lambda: read(512 << 10)):
        yield chunk


def size_of(file: Any) -> int | None:
    """Return the bytes that are left in an open file; None unless it is a regular one."""
    try:
        status = os.fstat(file.fileno())
        return max(status.st_size - file.tell(), 0) if stat.S_ISREG(status.st_mode) else None
    except OSError, AttributeError:
        return None
