"""Prepares the image or sandbox that a replica runs in. That code is imported only if needed."""

import contextlib
import functools
import os
from collections.abc import Awaitable, Callable, Sequence
from collections.abc import Set as AbstractSet
from pathlib import Path

from zlayer_native.replicas.assigned import low_ports
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.workdir import images_folder
lazy from zlayer_native.model.generated.session import NewReplica
lazy from zlayer_native.replicas.account import Account
lazy from zlayer_native.replicas.containers.accounts import in_image, in_sandbox
lazy from zlayer_native.replicas.preparing.images import Images
lazy from zlayer_native.replicas.progress import Progress

_ONE_USER = (
    "this worker is not root, so the container has one user: if its program fails to change user"
    " or owner, set `user` to the account that it changes to"
)


class Roots:
    """Gives each replica in a container its account, which includes its `Root`.

    Args:
        folder: the guard's folder.
        private: the daemon's files and folders.
        max_bytes: maximum size of the images.
        secret: fetches a secret, given a replica's fence, whether it is for its successor, and its
            name.
    """

    def __init__(
        self,
        folder: Path,
        private: Sequence[str],
        max_bytes: int,
        secret: Callable[[int, bool, str], Awaitable[str]],
    ) -> None:
        self._folder, self._max_bytes = images_folder(folder), max_bytes
        self._private, self._secret = private, secret
        self._had_images = os.access(self._folder, os.F_OK)
        self._images: Images | None = None

    def in_sandbox(self, account: Account) -> Account:
        """Return an account of this machine with a sandbox."""
        return in_sandbox(account, self._private)

    async def in_image(
        self, replica: NewReplica, progress: Progress, is_successor: bool
    ) -> Account:
        """Return the account of a replica with an image, once that image is here."""
        spec, fence = replica["spec"], replica["fence"]
        secret = functools.partial(self._secret, fence, is_successor)
        image = await self._open().get(spec, fence, secret, progress)
        account = await Bulkhead.of(replica).call(
            "reading its image's accounts", in_image, spec, image, self._private
        )
        if os.geteuid() != 0 and account.root and account.root.user.uid == 0 and not is_successor:
            await progress.note(_ONE_USER)
        return account

    @staticmethod
    def closed_ports(replica: NewReplica) -> list[str]:
        """Return a warning for each port that a rootless worker's container can't bind."""
        lowest = 1024
        with contextlib.suppress(OSError, ValueError):
            lowest = int(Path("/proc/sys/net/ipv4/ip_unprivileged_port_start").read_text())
        return [
            f"port {port} is privileged, and this worker is not root: use a port from {lowest} up,"
            " or lower net.ipv4.ip_unprivileged_port_start on the node"
            for port in low_ports(replica, lowest if os.geteuid() else 0)
        ]

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Release the images of all other replicas."""
        if self._had_images or self._images is not None:
            self._open().keep_only(fences)

    async def make_room(self) -> None:
        """Remove all images that are not in use."""
        if self._images is not None:
            await self._images.make_room()

    async def close(self) -> None:
        """Stop the background work."""
        self._had_images = False
        if self._images is not None:
            await self._images.close()

    def _open(self) -> Images:
        self._images = self._images or Images(self._folder, self._max_bytes)
        return self._images
