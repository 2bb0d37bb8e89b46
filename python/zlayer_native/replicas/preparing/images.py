"""The images on this node: each is pulled once, and kept while it is in use or there is room.

    images/store/            Podman's
           records/KEY       an image pulled with one login; its time is that of the last use
           puller            `root` or `user`: without root, layers lose their owners
           users/FENCE.KEY   a replica uses it, or will be replaced by one that does

Podman doesn't know about our containers, so it would remove an image that they are using.
"""

import asyncio
import contextlib
import hashlib
import json
import os
import time
import weakref
from collections.abc import Awaitable, Callable, Mapping
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Any, TypedDict

from zlayer_native.model.scalars.image_reference import for_podman
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.preparing.podman import health_check_of, prepare_store
from zlayer_native.replicas.progress import Progress
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.system.files import presence
from zlayer_native.system.files.state_files import read_state, replace_file
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted, spawn

#: Seconds after its last use at which an image is removed, and between checks for that.
_UNUSED_SECS, _CHECK_SECS = 30 * 86400, 86400
#: Seconds between progress lines in a replica's log.
_PROGRESS_SECS = 5.0

_log = get_logger(__name__)


class _Record(TypedDict):
    id: str
    size: int
    layers: list[str]
    config: dict[str, Any]


class Images:
    """The images in `folder`. Unused ones are kept while the total is within `max_bytes`."""

    def __init__(self, folder: Path, max_bytes: int) -> None:
        self._folder, self._max_bytes = folder.absolute(), max_bytes
        self._records, self._uses = self._folder / "records", self._folder / "users"
        uses = (file for file in presence.matching(self._uses, "*.*") if file.stem.isdecimal())
        self._users = {(int(file.stem), file.suffix[1:]) for file in uses}
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()
        #: Held while images are removed. No pull may run meanwhile, since a pull may reuse their
        #: layers.
        self._store = asyncio.Lock()
        self._pulls = 0
        #: `_has_rubbish`: Podman's store may hold data that has no record. `_is_full`: the disk was
        #: found full since the last eviction.
        self._has_rubbish, self._is_full = presence.exists(self._folder), False
        self._changed = asyncio.Event()
        self._collector = spawn(self._collect(), "zlayer-images")

    async def get(
        self,
        spec: Mapping[str, Any],
        fence: int,
        secret: Callable[[str], Awaitable[str]],
        progress: Progress,
    ) -> dict[str, Any]:
        """Return the `layers` and the `config` of a service's image, and keep it for a replica.

        Raises:
            CannotStart: the image is unavailable; `cause` says what is to blame.
        """
        image = spec["image"]
        pinned = for_podman(image["reference"], image["digests"].get(os.uname().machine))
        # The key includes the login, so a service without it can't get a private image from the
        # cache.
        login = image["secret"] and (spec.get("project"), image["secret"])
        key = hashlib.sha256(repr((pinned, login)).encode()).hexdigest()[:32]
        for folder in (self._folder.parent, self._folder, self._records, self._uses):
            folder.mkdir(0o700, parents=True, exist_ok=True)
        self._drop_foreign_store()
        (self._uses / f"{fence}.{key}").touch()
        self._users.add((fence, key))
        async with self._locks.setdefault(key, asyncio.Lock()):
            if (record := self._read(key)) is None:
                text = await secret(image["secret"]) if login else None
                record = self._with_absolute_layers(await self._pull(key, pinned, text, progress))
        # Read the health check from Podman's store, because records written by 0.3.0 lack it.
        if check := health_check_of(self._folder, record["id"]):
            record["config"]["Healthcheck"] = check
        return record

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Release the images of all other replicas."""
        for fence, key in [use for use in self._users if use[0] not in fences]:
            self._users.remove((fence, key))
            self._changed.set()
            with contextlib.suppress(OSError):
                (self._uses / f"{fence}.{key}").unlink()
                os.utime(self._records / key)

    async def make_room(self) -> None:
        """Remove all unused images: now, or after the pulls in progress."""
        self._is_full = True
        await self._evict_between_pulls()

    async def close(self) -> None:
        """Stop the background work."""
        self._collector.cancel()
        await asyncio.wait([self._collector])

    def _drop_foreign_store(self) -> None:
        """Discard the image store if root filled it and this worker is not root, or vice versa."""
        marker, store = self._folder / "puller", self._folder / "store"
        current = "root" if os.geteuid() == 0 else "user"
        puller = marker.read_text(errors="replace") if presence.exists(marker) else ""
        if puller == current:
            return
        if puller not in ("root", "user"):  # 0.2.0 wrote no marker.
            puller = "user" if presence.exists(store) and store.stat().st_uid != 0 else "root"
        if puller != current and presence.exists(store):
            for record in self._records.iterdir():
                record.unlink()
            (self._folder / "former").mkdir(0o700, exist_ok=True)
            store.rename(self._folder / "former" / os.urandom(8).hex())
        replace_file(marker, current)

    def _with_absolute_layers(self, record: dict[str, Any]) -> dict[str, Any]:
        return record | {"layers": [f"{self._folder}/store/{layer}" for layer in record["layers"]]}

    def _read(self, key: str) -> dict[str, Any] | None:
        if not (record := read_state(self._records / key, _Record)) or not record["layers"]:
            return None
        located = self._with_absolute_layers(record)
        return located if presence.is_dir(Path(located["layers"][0])) else None

    async def _pull(self, key: str, image: str, login: str | None, progress: Progress) -> Any:
        logged_at = began = time.monotonic()

        async def show(amount: str) -> None:
            nonlocal logged_at
            progress.enter("fetching", lambda: f"pulling the image: {amount}")
            if time.monotonic() - logged_at >= _PROGRESS_SECS:
                logged_at = time.monotonic()
                await progress.note(f"pulling: {amount} so far")

        progress.enter("fetching", lambda: "pulling the image")
        await progress.note(f"pulling {image}")
        async with self._store:
            if not self._pulls:
                await Bulkhead("", claims=["images"]).call(
                    "preparing for images", prepare_store, self._folder
                )
            self._pulls += 1
        order = {"folder": self._folder, "image": image, "login": login}
        try:
            record = await run_step("pull", order | {"max_bytes": self._max_bytes}, show)
            (self._records / key).write_text(json.dumps(record))
        except Failure as failure:
            self._is_full |= failure.blame == "disk"
            if failure.blame == "version" or failure.blame == "unsupported":
                raise CannotStart(str(failure), cause=failure.blame) from None
            raise CannotStart(f"{NODE_FAULT}{failure}", is_early=True, cause="node") from None
        finally:
            self._pulls -= 1
            self._changed.set()
            self._has_rubbish |= not presence.exists(self._records / key)
        await progress.note(
            f"pulled {record['size'] >> 20} MiB in {time.monotonic() - began:.1f} s"
        )
        return record

    @restarted("removing unused images")
    async def _collect(self) -> None:
        while True:
            self._changed.clear()
            await self._evict_between_pulls()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CHECK_SECS):
                    await self._changed.wait()

    async def _evict_between_pulls(self) -> None:
        try:
            async with self._store:
                if not self._pulls:
                    await self._evict()
        except (Failure, OSError) as error:
            _log.warning("unused images can't be removed", why=str(error))

    async def _evict(self) -> None:
        """Remove images, keeping those in use and then the most recently used that fit the limit.

        A layer that several images share counts towards the size of each.
        """
        used = {key for _, key in self._users}
        sizes: dict[str, int] = {}
        room = 0 if self._is_full else self._max_bytes
        self._is_full = False
        times = {file.name: file.stat().st_mtime for file in presence.matching(self._records, "*")}
        for key in sorted(times, key=lambda key: (key not in used, -times[key])):
            if record := self._read(key):
                with_image = sizes | {record["id"]: record["size"]}
                is_recent = time.time() - times[key] < _UNUSED_SECS
                if key in used or (is_recent and sum(with_image.values()) <= room):
                    sizes = with_image
                    continue
            (self._records / key).unlink()
            self._has_rubbish = True
        if self._has_rubbish:
            await run_step("evict", {"folder": self._folder, "kept": [*sizes]})
            self._has_rubbish = False
