"""Resolves the paths of the host that a replica names: its `workdir` and its volumes.

That is done once, before the replica starts. Afterwards no link in them is followed.
"""

import contextlib
import json
import os
import threading
from collections.abc import Iterable, Mapping
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.account import Ids, has_project_account, is_kept_apart
from zlayer_native.replicas.assigned import is_contained
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead, Overdue
from zlayer_native.replicas.workdir import volumes_folder, work_folder
from zlayer_native.system.files.state_files import read_state, replace_file
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.storage import anchors
lazy from zlayer_native.replicas.trusted_symlinks import Reach

#: Maximum number of folders remembered as mounted in containers; the newest are kept.
_MOUNTED_MAX = 1000
#: Seconds to wait for the folders of other replicas when checking a link. After that, the check is
#: repeated without the folders that may hang.
_OTHERS_SECS = 3.0


def host_paths_of(replica: NewReplica) -> dict[str, bool]:
    """Return the paths to resolve for a replica, each with whether it may write there.

    A plain process in the project `default` has none, since it follows links with its own rights.
    """
    spec = replica["spec"]
    if not (spec.get("project") or is_contained(replica)):
        return {}
    volumes = spec.get("volumes", {}).values()
    paths: dict[str, bool] = {}
    for volume in volumes:
        if host := volume.get("host"):
            paths[host] = paths.get(host, False) or not volume.get("read_only")
    if (workdir := spec["workdir"]) and not spec.get("image"):
        places = filter(None, (volume.get("at") or volume.get("host") for volume in volumes))
        if not any(map(Path(workdir).is_relative_to, places)):
            paths[workdir] = True
        elif spec.get("project") or (spec.get("job") or {}).get("outputs"):
            paths.setdefault(workdir, False)  # Otherwise only the sandbox follows it.
    return paths


class HostPaths:
    """Resolves paths, and remembers in `mounted.json` which folders containers could write.

    Args:
        folder: the guard's folder.
        session: for asking which folders the projects may use.
    """

    def __init__(self, folder: Path, session: Session) -> None:
        self._folder, self._session = folder, session
        self._file = folder / "mounted.json"
        self._lock = threading.Lock()

    async def anchors(self, replica: NewReplica, ids: Ids | None) -> dict[str, str]:
        """Map each host path of a replica to the folder from which its account must reach it.

        There are none if the replica's author could have chosen the worker's own account.

        Raises:
            Unsupported: the account can't reach a path.
            CannotStart: the servers can't be asked yet.
        """
        spec = replica["spec"]
        paths = host_paths_of(replica)
        is_bound = is_kept_apart(spec, ids) and (has_project_account(spec) or not spec.get("image"))
        if ids is None or not (paths and is_bound):
            return {}
        named = [*paths, *anchors.places_in_volumes(spec)]

        def is_open() -> bool:
            return not (
                _has_link(paths) or any(anchors.closed_folders(path, ids) for path in named)
            )

        bulkhead = Bulkhead("", replica["fence"])
        subject = " or ".join(paths)
        if await bulkhead.look_up(subject, is_open):
            return dict.fromkeys(paths, "/")
        all_projects, own_project = await self._allowed_paths(replica["fence"])
        allowed = anchors.outermost(all_projects) if own_project is None else own_project

        def check() -> dict[str, str]:
            for path in named:
                anchors.check_reachable(path, anchors.anchor_of(path, allowed), ids)
            return {path: anchors.anchor_of(path, allowed) for path in paths}

        return await bulkhead.look_up(subject, check)

    async def resolve(
        self, replica: NewReplica, ids: Ids | None, anchors: Iterable[str] = ()
    ) -> dict[str, str]:
        """Resolve a replica's paths and their anchors. `ids` is its user, if not the worker's.

        Raises:
            Unsupported: a path has a link that a replica could have made.
            CannotStart: the servers can't be asked yet.
        """
        if not (paths := host_paths_of(replica)):
            return {}
        subject = " or ".join(paths)
        paths = dict.fromkeys(anchors, False) | paths
        has_all_rights = ids is None or ids.uid == os.geteuid()
        written = [path for path in paths if paths[path] and is_contained(replica)]
        resolved = {path: path for path in paths}
        bulkhead = Bulkhead("", replica["fence"], ["mounted.json"])
        if await bulkhead.look_up(subject, _has_link, paths):
            allowed, _ = await self._allowed_paths(replica["fence"])
            folders = [*allowed.items(), *((path, has_all_rights) for path in written)]
            subject += ", or another folder that replicas may use"
            arguments = (paths, folders, ids)
            try:  # All replicas share this subject, so that only a few threads can hang.
                resolved = await bulkhead.look_up(
                    "the folders that replicas may use",
                    self._follow,
                    *arguments,
                    False,
                    secs=_OTHERS_SECS,
                )
            except Overdue:
                resolved = await bulkhead.look_up(subject, self._follow, *arguments, True)
        if written:
            await bulkhead.call(
                "recording its paths",
                self._remember,
                [resolved[path] for path in written],
                has_all_rights,
            )
        return resolved

    def _follow(
        self,
        paths: Iterable[str],
        folders: list[tuple[str, bool]],
        ids: Ids | None,
        has_hanging: bool,
    ) -> dict[str, str]:
        worker_folders = [
            (str(locate(self._folder)), True) for locate in (work_folder, volumes_folder)
        ]
        reach = Reach(
            [*folders, *worker_folders, *self._mounted().items()],
            ids,
            has_hanging=has_hanging,
        )
        try:
            return {path: reach.resolve(path) for path in paths}
        except OSError as error:
            raise Unsupported(f"{error}: name the path that it leads to") from None

    async def _allowed_paths(self, fence: int) -> tuple[dict[str, bool], list[str] | None]:
        """Return the allowed folders of all projects and of the replica's project."""
        paths: dict[str, bool] = {}
        try:
            with contextlib.closing(self._session.client()) as client:
                while True:
                    after = max(paths, default="")
                    page = json.loads(
                        await client.replica_material(fence, {"allowed_paths": after})
                    )
                    paths |= page["paths"]
                    if not page["more"]:
                        return paths, page.get("own")
        except ZLayerError as error:
            reason = f"can't check its paths yet: {error}"
            raise CannotStart(reason, is_early=True) from None

    def _mounted(self) -> dict[str, bool]:
        return dict(read_state(self._file, list[tuple[str, bool]]) or ())

    def _remember(self, paths: list[str], has_all_rights: bool) -> None:
        with self._lock:
            known = self._mounted()
            added = {path: has_all_rights or known.get(path, False) for path in paths}
            if not added.items() <= known.items():
                self._folder.mkdir(0o700, parents=True, exist_ok=True)
                newest = [*(known | added).items()][-_MOUNTED_MAX:]
                replace_file(self._file, json.dumps(newest), 0o600)


def _has_link(paths: Mapping[str, bool]) -> bool:
    parts = (part for path in map(Path, paths) for part in (path, *path.parents))
    # `islink` never raises
    return any(os.path.islink(part) or part.name == ".." for part in parts)  # noqa: PTH114
