"""Prepares replicas before their start, with one task for each replica that needs something.

A version that will replace a running replica is prepared in the same way, so that the leader can
keep the old one until the new one is able to start.
"""

import asyncio
import functools
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from collections.abc import Set as AbstractSet
from pathlib import Path

from zlayer_native.model.generated.session import NewReplica, ReplicaStatus
from zlayer_native.model.text.steps import step_text
from zlayer_native.replicas.account import Account
from zlayer_native.replicas.additions import NOTHING, Additions, Provider
from zlayer_native.replicas.assigned import is_contained, name_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead, activity
from zlayer_native.replicas.progress import Progress
from zlayer_native.replicas.storage.host_paths import HostPaths, host_paths_of
from zlayer_native.replicas.storage.volumes import fill_from_image, to_seed, with_image_volumes
from zlayer_native.replicas.supplying.needs import reads_stored_files
from zlayer_native.replicas.workdir import cache_folder
from zlayer_native.system.backoff import backoff
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import start
lazy from zlayer_native.replicas.network.networks import Networks
lazy from zlayer_native.replicas.preparing.programs import Programs
lazy from zlayer_native.replicas.supplying.roots import Roots

#: Initial and maximum seconds between attempts.
_RETRY_FIRST_SECS, _RETRY_MAX_SECS = 1.0, 10.0

_log = get_logger("zlayer_native.replicas.preparer")

_Work = Callable[[Progress], Awaitable[Additions]]


class _Job:
    """Retries a preparation until it succeeds or fails permanently."""

    def __init__(self, work: _Work, progress: Progress, *, never_gives_up: bool) -> None:
        self.progress = progress
        self.result: Additions | None = None
        #: The last attempt's error. A node fault stays set during the retry, because the leader
        #: measures how long the fault lasts.
        self.error: CannotStart | None = None
        #: When the first attempt failed, by `time.monotonic`.
        self.failing_since = math.inf
        self.task = start(self._run(work, never_gives_up), "zlayer-prepare")

    async def _run(self, work: _Work, never_gives_up: bool) -> None:
        for delay in backoff(_RETRY_FIRST_SECS, _RETRY_MAX_SECS):
            try:
                self.result = await work(self.progress)
                return
            except Exception as error:
                self.error = failure = CannotStart.of(error)
                self.failing_since = min(self.failing_since, time.monotonic())
                await self.progress.note(str(failure))
                self.progress.begin_again()
            finally:
                self.progress.changed.set()
            if not (failure.is_early or never_gives_up):
                return
            await asyncio.sleep(delay if failure.is_early else _RETRY_MAX_SECS)
            if not failure.is_early:
                self.error = None
                self.progress.changed.set()


class Preparer:
    """Prepares replicas in the background, and wakes the runner when one makes progress.

    Args:
        driver: keeps the replicas' logs.
        folder: the guard's folder.
        programs: creates the object that fetches and installs; called on first use.
        providers: add variables and files.
        roots: prepares images and sandboxes.
        host_paths: resolves the links of an administrator.
        networks: gives replicas their network namespaces.
        check_successor: raises `CannotStart` for a version that must not replace a replica.
    """

    def __init__(
        self,
        driver: GuardDriver,
        folder: Path,
        programs: Callable[[], Programs],
        providers: Sequence[Provider] = (),
        *,
        roots: Roots | None = None,
        host_paths: HostPaths | None = None,
        networks: Networks | None = None,
        check_successor: Callable[[NewReplica], Awaitable[None]] | None = None,
    ) -> None:
        self._driver = driver
        self._programs = functools.cache(programs)
        self._has_cache = presence.is_dir(cache_folder(folder))
        self._knows_replicas = asyncio.Event()
        self._providers, self._check_successor = providers, check_successor
        self._roots, self._host_paths = roots, host_paths
        self._networks = networks
        self._jobs: dict[int, _Job] = {}
        #: Warnings about the installation of running replicas, by fence.
        self._warnings: dict[int, str] = {}
        #: The copies being filled for new volumes, by fence. The disk's sweep skips them.
        self._first_data: dict[int, dict[str, Path]] = {}
        #: The preparations of new versions, by the fence of the running replica and the number of
        #: the version that will replace it.
        self._successors: dict[tuple[int, int], _Job] = {}
        #: Seconds for which each of them may fail for a cause that could pass.
        self._patience: dict[tuple[int, int], float] = {}

    def prepare(self, replica: NewReplica) -> Additions | ReplicaStatus:
        """Return what a replica starts with, or its status while it is still being prepared.

        Raises:
            CannotStart: its preparation has failed permanently.
        """
        fence = replica["fence"]
        if fence not in self._jobs:
            is_special = _has_program(replica) or is_contained(replica) or host_paths_of(replica)
            if not (is_special or any(provider.wants(replica) for provider in self._providers)):
                return NOTHING

            async def work(progress: Progress) -> Additions:
                with activity(fence, "preparing it"):
                    return await self._prepare(replica, progress)

            self._jobs[fence] = _Job(work, self._progress(replica), never_gives_up=False)
        job = self._jobs[fence]
        if job.result is not None:
            return job.result
        if job.error is not None and not job.error.is_early:
            raise job.error
        status: ReplicaStatus = {
            "fence": fence,
            "state": job.progress.state,
            "restarts": 0,
            "detail": str(job.error or job.progress.detail())[:250],
        }
        return status if job.error is None else {**status, "cause": job.error.cause}

    def note_assignments(self, replicas: Sequence[NewReplica]) -> None:
        """Announce replicas that are running, or will start, to what tracks their written files."""
        self._driver.copies.note_assignments(replicas)

    def prepare_successors(self, successors: Sequence[NewReplica]) -> bool:
        """Prepare exactly these versions, which will replace running replicas.

        Returns whether any of them is not ready yet.
        """
        wanted = {(replica["fence"], replica["version"]): replica for replica in successors}
        for key in self._successors.keys() - wanted.keys():
            self._successors.pop(key).task.cancel()
        self._patience = {key: _start_secs(replica) for key, replica in wanted.items()}
        for key, replica in wanted.items():
            if key not in self._successors:
                work = functools.partial(self._prepare_ahead, replica)
                progress = self._progress(replica, prefix=f"version {replica['version']}: ")
                self._successors[key] = _Job(work, progress, never_gives_up=True)
        return any(job.result is None for job in self._successors.values())

    def add_successors(self, statuses: Sequence[ReplicaStatus]) -> list[ReplicaStatus]:
        """Return the statuses, with warnings and the progress of their successors added."""
        by_fence = {status["fence"]: status for status in statuses}
        for fence, warning in self._warnings.items():
            if (status := by_fence.get(fence)) and status["state"] == "healthy":
                detail = "; ".join(filter(None, (status["detail"], warning)))
                by_fence[fence] = {**status, "detail": detail}
        for (fence, version), job in self._successors.items():
            if (status := by_fence.get(fence)) is None or status["state"] != "healthy":
                continue
            if job.result is not None:
                by_fence[fence] = {**status, "successor": {"version": version, "state": "ready"}}
                continue
            is_late = time.monotonic() - job.failing_since > self._patience[fence, version]
            has_failed = job.error is not None and (job.error.cause == "version" or is_late)
            progress = step_text(job.progress.state, job.progress.detail())
            by_fence[fence] = {
                **status,
                "successor": {"version": version, "state": "failed" if has_failed else "under_way"},
                "detail": f"version {version}: {job.error or progress}"[:250],
            }
        return [*by_fence.values()]

    def keep_only(self, starting: AbstractSet[int], alive: AbstractSet[int]) -> None:
        """Cancel the preparations of all replicas except `starting`.

        Also releases the files and cache entries that no replica in `starting` or `alive` uses.
        """
        for fence in self._jobs.keys() - starting:
            self._jobs.pop(fence).task.cancel()
        for fence in self._first_data.keys() - starting:
            self._driver.disk.receiving -= {*self._first_data.pop(fence).values()}
        fences = {*starting, *alive}
        self._warnings = {
            fence: warning for fence, warning in self._warnings.items() if fence in fences
        }
        for provider in self._providers:
            provider.keep_only(fences)
        if self._roots is not None:
            self._roots.keep_only(fences)
        if self._has_cache:
            self._driver.copies.keep_only(fences)
            self._programs().keep_only(fences)
        self._knows_replicas.set()

    async def empty_caches(self) -> None:
        """Delete the artifacts, environments and images that no replica uses."""
        await self._knows_replicas.wait()
        if self._has_cache:
            await self._programs().make_room()
        if self._roots is not None:
            await self._roots.make_room()

    async def close(self) -> None:
        """Cancel all preparations. Completed entries stay in the cache."""
        tasks = [job.task for job in (*self._jobs.values(), *self._successors.values())]
        self._jobs.clear()
        self._successors.clear()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for provider in self._providers:
            await provider.close()
        if self._roots is not None:
            await self._roots.close()
        if self._has_cache:
            await self._programs().close()

    def _progress(self, replica: NewReplica, prefix: str = "") -> Progress:
        write = functools.partial(self._driver.write_log, replica)
        progress = Progress(self._driver.changed, write, prefix)
        self._has_cache |= reads_stored_files(replica)
        if _has_program(replica):
            self._has_cache = True
            progress.state = "fetching" if replica["spec"].get("artifact") else "installing"
        return progress

    async def _account(
        self, replica: NewReplica, progress: Progress, *, is_successor: bool = False
    ) -> Account:
        if self._roots is not None and replica["spec"].get("image"):
            self._driver.accounts.check_may_run(replica)
            return await self._roots.in_image(replica, progress, is_successor)
        account = await self._driver.account_of(replica)
        if self._roots is not None and is_contained(replica):
            return self._roots.in_sandbox(account)
        return account

    async def _prepare_ahead(self, replica: NewReplica, progress: Progress) -> Additions:
        if self._check_successor is not None:
            await self._check_successor(replica)
        account = await self._account(replica, progress, is_successor=True)
        if _has_program(replica):
            await self._programs().ahead(replica, account, progress)
        return NOTHING

    async def _prepare(self, replica: NewReplica, progress: Progress) -> Additions:
        account = await self._account(replica, progress)
        additions = NOTHING
        paths: dict[str, str] = {}
        anchors: dict[str, str] = {}
        if self._host_paths is not None:
            anchors = await self._host_paths.anchors(replica, account.ids)
            paths = await self._host_paths.resolve(replica, account.ids, anchors.values())
        if _has_program(replica):
            if replica.get("lane") is None:
                await self._driver.copies.release(name_of(replica))
            additions = await self._programs().for_replica(replica, account, progress)
        variables: dict[str, str] = {}
        for provider in self._providers:
            if provider.wants(replica):
                progress.enter("starting")
                variables |= await provider.provide(replica, account.ids)
        first_data = await self._seed(with_image_volumes(replica, account), account, progress)
        closed = self._roots.closed_ports(replica) if self._roots and account.root else []
        for warning in (*additions.warnings, *closed):
            await progress.output(f"warning: {warning}\n")
            self._warnings[replica["fence"]] = f"warning: {warning}"[:250]
        additions = additions._replace(
            variables=variables,
            account=account,
            host_paths=paths,
            anchors={paths[path]: paths[anchor] for path, anchor in anchors.items()},
            first_data=first_data,
        )
        if self._networks is not None and "network" in replica["spec"]:
            progress.enter("starting")
            return await self._networks.attach(replica, additions)
        return additions

    async def _seed(
        self, replica: NewReplica, account: Account, progress: Progress
    ) -> dict[str, Path]:
        """Seed new volumes from the image. Doing it at this stage delays no other replica."""
        receiving = self._driver.disk.receiving
        copies: dict[str, Path] = {}
        if not any(volume.get("seed") for volume in replica["spec"].get("volumes", {}).values()):
            return copies
        bulkhead = Bulkhead.of(replica)
        unseeded = to_seed(replica, self._driver.folder)
        for name, volume in await bulkhead.call("looking at its volumes", lambda: [*unseeded]):
            known = self._first_data.setdefault(replica["fence"], {})
            receiving -= {known[name]} if name in known else set()  # Left by a failed attempt.
            copies[name] = known[name] = volume.new_copy()
            receiving.add(copies[name])
            progress.enter("fetching", lambda: "copying the image's files into a volume")
            fill = functools.partial(fill_from_image, replica, account, name, volume, copies[name])
            await bulkhead.call("filling a volume", fill, secs=BULK_SECS)
        return copies


def _start_secs(replica: NewReplica) -> float:
    return replica["spec"].get("update", {}).get("healthy_within_ms", math.inf) / 1000


def _has_program(replica: NewReplica) -> bool:
    keys = ("artifact", "requirements", "python_version", "build")
    return any(replica["spec"].get(key) for key in keys)
