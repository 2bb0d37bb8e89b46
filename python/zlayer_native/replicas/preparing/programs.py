"""Turns a replica's `artifact` and `requirements` into its folder and its environment."""

import asyncio
import contextlib
import dataclasses
import functools
import hashlib
import os
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Any

from zlayer_native.errors import ArtifactError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.account import Account, Ids
from zlayer_native.replicas.additions import Additions, Origin
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.preparing import environments
from zlayer_native.replicas.preparing.building import Build
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.preparing.collector import Collector
from zlayer_native.replicas.preparing.default_python import default_python
from zlayer_native.replicas.preparing.environments import Packages, Wanted
from zlayer_native.replicas.preparing.failure import Failure, from_os_error
from zlayer_native.replicas.preparing.formats import KEPT_TARS
from zlayer_native.replicas.preparing.helper import copy_artifact, run_step
from zlayer_native.replicas.preparing.recipe import hash_of
from zlayer_native.replicas.progress import Progress
from zlayer_native.replicas.settings import CacheSettings
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.replicas.workdir import cache_folder, let_users_through
from zlayer_native.system.supervision import all_of

#: Maximum helper processes that work on the disk at once.
_LOCAL_STEPS_MAX = 4
#: The subfolder of a cache entry that holds the files which tasks read.
_FILES = "files"
#: Seconds without progress after which a download of needed outputs is reported and restarted.
_NEEDED_PATIENCE_SECS = 3.0


class Programs:
    """Fetches, unpacks and installs programs, caching each result.

    Args:
        folder: the guard's folder.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
        settings: the limits.
        fetch: downloads an artifact from the servers, by its hash and size, into a verified file.
        secret: fetches a secret, given a replica's fence, whether it is for its successor, and its
            name.
    """

    def __init__(
        self,
        folder: Path,
        data_dir: Path,
        settings: CacheSettings,
        fetch: Callable[..., Awaitable[None]],
        secret: Callable[[int, bool, str], Awaitable[str]],
    ) -> None:
        self._folder, self._data_dir = folder.absolute(), data_dir.absolute()
        self._settings, self._fetch, self._secret = settings, fetch, secret
        self._cache = Cache(cache_folder(self._folder), settings.size_bytes)
        self._collector = Collector(self._cache)
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()
        self._local_steps = asyncio.Semaphore(_LOCAL_STEPS_MAX)

    async def ahead(self, successor: NewReplica, account: Account, progress: Progress) -> None:
        """Put the version that will replace a running replica into the cache.

        Raises:
            CannotStart: it has failed; `cause` says what is to blame.
        """
        cached = await self._ensure_cached(successor, account, progress, is_successor=True)
        await self._ensure_built(successor, account, progress, cached, is_successor=True)

    async def for_replica(
        self, replica: NewReplica, account: Account, progress: Progress
    ) -> Additions:
        """Return a replica's environment, and a private copy of its artifact.

        Raises:
            CannotStart: it has failed; `cause` says what is to blame.
        """
        tree, packages = await self._ensure_cached(replica, account, progress, is_successor=False)
        additions = Additions()
        ids = account.ids
        if packages is not None:
            additions = Additions(None, packages.environment, warnings=packages.warnings)
        built = await self._ensure_built(
            replica, account, progress, (tree, packages), is_successor=False
        )
        if tree is None:
            return additions
        code = None if packages is None else packages.code
        user = None if ids is None else dataclasses.asdict(ids)
        async with self._classify_failures(), self._local_steps:
            copy = self._cache.new_copy(replica["fence"])
            if (entry := built or code) is None:
                if replica["spec"].get("image") and ids is None:
                    # An image's entrypoint may switch to another user, so use a subfolder that all
                    # can read. The outer folder stays closed to the host's users.
                    copy /= "source"
                    copy.mkdir()
                    copy.chmod(0o755)
                await copy_artifact(tree, copy, user, is_built=False)
                return additions._replace(folder=copy, origin=Origin(tree, is_built=False))
            await copy_artifact(entry, copy, user, is_built=True)
        return additions._replace(
            folder=copy / "source",
            packages=code and copy / "packages",
            origin=Origin(entry / "source", is_built=True),
        )

    async def _ensure_cached(
        self, replica: NewReplica, account: Account, progress: Progress, *, is_successor: bool
    ) -> tuple[Path | None, Packages | None]:
        """Put a version into the cache; return its entries, which no program may write to."""
        async with self._classify_failures():
            cache, spec, fence = self._cache, replica["spec"], replica["fence"]
            cache.make_folders()
            if account.ids is not None:
                let_users_through(self._folder, self._data_dir, always=True)
            self._collector.add(fence)
            artifact, project = spec.get("artifact"), spec.get("project", "")
            tree = await self._tree(artifact, project, fence, progress) if artifact else None
            if tree is not None:
                tree.chmod(0o700)  # 0.2.0 left it open. Replicas and builds get copies.
            if not environments.is_wanted(spec):
                return tree, None
            wanted = await Bulkhead.of(replica).call(
                "reading its requirements",
                lambda: Wanted(spec, tree, account.ids, default_python(self._folder)),
            )
            if (packages := environments.find(cache, wanted, fence)) is None:
                progress.enter("installing")
                async with self._lock(wanted.family):
                    while (packages := environments.find(cache, wanted, fence)) is None:
                        secret = functools.partial(self._secret, fence, is_successor)
                        await environments.install(cache, wanted, secret, progress)
            return tree, packages

    async def _ensure_built(
        self,
        replica: NewReplica,
        account: Account,
        progress: Progress,
        cached: tuple[Path | None, Packages | None],
        *,
        is_successor: bool,
    ) -> Path | None:
        """Return the entry with the result of a version's `build`, if it has one."""
        tree, packages = cached
        fence = replica["fence"]
        if not replica["spec"].get("build"):
            return None
        build = Build(replica["spec"], tree, packages, account)
        secret = functools.partial(self._secret, fence, is_successor)
        progress.enter("installing", lambda: "building")
        async with self._classify_failures(), self._lock(build.key):
            self._cache.claim(fence, build.key)
            return self._cache.find(build.key) or await build.run(self._cache, secret, progress)

    async def stored(
        self,
        lane: NewReplica,
        ids: Ids | None,
        step: str,
        places: Mapping[str, Any],
        more: Mapping[str, Any],
    ) -> Path:
        """Return a cached folder of stored files that tasks read, such as inputs or needed outputs.

        A step of `task_files` fills it once, for all replicas of a run on this node.

        Only `ids` can reach it. Inside, everything is readable: an image may have several users.

        Args:
            lane: the assignment.
            ids: the user who reads it, if that is not this process's.
            step: name of the step.
            places: the hash and the size of a stored file, for each place in the folder.
            more: further arguments of the step.

        Raises:
            CannotStart: with what is to blame.
        """
        cache, tasks = self._cache, lane.get("lane")
        key = hash_of(lane["service"], tasks and tasks["run"], step, places, more, ids and ids.uid)
        async with self._classify_failures(), self._lock(key):
            cache.make_folders()
            if ids is not None:
                let_users_through(self._folder, self._data_dir, always=True)
            self._collector.add(lane["fence"])
            cache.claim(lane["fence"], key)
            if (existing := cache.find(key)) is not None:
                return existing / _FILES
            with cache.new_folder(key, 0o700) as downloads, cache.new_folder(key, 0o700) as entry:
                target = entry / _FILES
                target.mkdir()
                target.chmod(0o755)
                wanted = iter(
                    {
                        stored_file["sha256"]: stored_file["size"]
                        for stored_file in places.values()
                    }.items()
                )

                async def download() -> None:
                    for sha256, size in wanted:
                        if step == "lay_out":
                            await self._fetch_needed(places, sha256, size, downloads / sha256)
                        else:
                            await self._fetch(sha256, size, downloads / sha256)

                await all_of(download(), download())  # Half of a server's limit per worker.
                files = {
                    place: downloads / stored_file["sha256"]
                    for place, stored_file in places.items()
                }
                arguments = {"target": target, "files": files, **more}
                size = await run_step(step, arguments) if files else 0
                if ids is not None:
                    entry.chmod(0o500)
                    os.chown(entry, ids.uid, ids.gid)
                cache.publish(key, entry, size)
            return target

    async def _fetch_needed(
        self, places: Mapping[str, Any], sha256: str, size: int, file: Path
    ) -> None:
        """Download the outputs of a task that this job needs.

        They were stored on a majority of the servers, so if no server has them now, they are lost.
        """
        try:
            await self._fetch(sha256, size, file, patience=_NEEDED_PATIENCE_SECS)
        except ArtifactError as error:
            if error.reason != "missing":
                raise
            place = next(
                name for name, stored_file in places.items() if stored_file["sha256"] == sha256
            )
            reason = f"no server has the outputs of {place.replace('/', '.')}"
            raise CannotStart(reason, is_early=True, cause="needs_gone") from None

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Release the entries that only other replicas have used."""
        self._collector.keep_only(fences)

    async def make_room(self) -> None:
        """Delete all of the cache that is not in use."""
        await self._collector.make_room()

    async def close(self) -> None:
        """Stop the background work."""
        await self._collector.close()

    @contextlib.asynccontextmanager
    async def _classify_failures(self) -> AsyncIterator[None]:
        try:
            yield
        except Failure as error:
            failure = error
        except ArtifactError as error:
            failure = Failure(str(error), "disk" if error.reason == "disk" else "node")
        except OSError as error:
            failure = from_os_error(error, "writing to the cache")
        else:
            return
        finally:
            self._collector.wake()
        if failure.blame == "version" or failure.blame == "unsupported":
            raise CannotStart(str(failure), cause=failure.blame)
        if failure.blame == "disk":
            await self._collector.make_room()
        raise CannotStart(f"{NODE_FAULT}{failure}", is_early=True, cause="node")

    def _lock(self, name: str) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())

    async def _tree(
        self, artifact: Mapping[str, Any], project: str, fence: int, progress: Progress
    ) -> Path:
        """Return the folder of the unpacked artifact.

        Projects never share that folder, since an artifact with a URL may claim any hash.
        """
        name = artifact["name"]
        file = self._cache.downloads / artifact["sha256"]
        # Release a44bb0f0 unpacked these formats differently, so they get a new cache key. An
        # artifact from a URL keeps the old key, since the URL may no longer work.
        needs_new_key = name.lower().endswith((*KEPT_TARS, ".zip")) and not artifact.get("url")
        described = f"{project}{file.name}/{name}{'/2' if needs_new_key else ''}"
        key = hashlib.sha256(described.encode()).hexdigest()[:32]
        part = file.with_suffix(".part")
        self._cache.claim(fence, key)
        progress.enter("fetching", lambda: _download_progress(part, artifact["size"]))
        async with self._lock(file.name):
            if (tree := self._cache.find(key)) is not None:
                return tree
            await progress.note(f"fetching {name} (sha256 {file.name[:12]})")
            with self._cache.holding(file, part):
                file.unlink(missing_ok=True)  # After a crash of the machine it may be incomplete.
                await self._download(artifact, file)
                progress.enter("fetching", lambda: "unpacking")
                try:
                    return await self._unpack(key, file, name, progress)
                finally:
                    self._cache.discard(file)

    async def _download(self, artifact: Mapping[str, Any], file: Path) -> None:
        if url := artifact.get("url"):
            limit = {"max_bytes": self._settings.unpacked_bytes}
            await run_step("download", {"url": url, "sha256": file.name, "path": file, **limit})
        else:
            await self._fetch(file.name, artifact["size"], file)

    async def _unpack(self, key: str, file: Path, name: str, progress: Progress) -> Path:
        settings = self._settings
        limits = {"max_bytes": settings.unpacked_bytes, "max_files": settings.unpacked_files}
        async with self._local_steps:
            with self._cache.new_folder(key, 0o700) as tree:
                arguments = {"file": file, "name": name, "target": tree, **limits}
                size, notes = await run_step("unpack", arguments)
                self._cache.publish(key, tree, size)
        for note in notes:
            await progress.note(note)
        return tree


def _download_progress(part: Path, size: int) -> str:
    try:
        mebibytes = part.stat().st_size >> 20
    except OSError:
        return ""
    total = f" of {size >> 20}" if size else ""
    return f"{mebibytes}{total} MiB" if mebibytes else ""
