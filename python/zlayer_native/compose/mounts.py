"""Volumes, bind mounts, and Compose's secrets and configs."""

import collections
import posixpath
import re
from collections.abc import Collection, Sequence
from pathlib import Path

from zlayer_native.compose import schema
from zlayer_native.compose.binds import Binds
from zlayer_native.compose.document import Volume
from zlayer_native.compose.draft import Draft, free_name
from zlayer_native.compose.project_files import ProjectFiles
from zlayer_native.compose.reading import Project

#: Paths that every node has.
_OF_EVERY_NODE = re.compile(r"/(etc/localtime|(proc|sys|dev|run|var/run|var/log|tmp|etc)?)/?")
_ENGINE = re.compile(r".*((docker|podman|containerd)\.sock|docker_engine)")
#: Folder in the container that a relative `target` of a secret or a config starts from.
_PLACES: dict[schema.FileKind, str] = {"secrets": "/run/secrets", "configs": "/"}


class Mounts:
    """Carries over the mounts of all services, which may share volumes.

    Args:
        project: what Compose has read.
        files: adds Compose's secrets and configs.
        binds: decides what becomes of the paths of the caller's machine.
        prefixes_all: prefix all volume names with the project's name, not only the shared ones.

    Attributes:
        has_data: whether a volume stands for one that has data under Docker.
    """

    def __init__(
        self, project: Project, files: ProjectFiles, binds: Binds, *, prefixes_all: bool
    ) -> None:
        self.has_data = False
        self._prefixes_all = prefixes_all
        self._project = project
        self._files = files
        self._binds = binds
        #: The names of shared volumes, by what Compose calls them.
        self._shared: dict[str, str] = {}
        self._users: dict[str, list[tuple[Draft, Volume]]] = collections.defaultdict(list)

    def carry_over(self, drafts: Sequence[Draft]) -> None:
        """Set `volumes`, `files` and `mounts` of all services."""
        for draft in drafts:
            for kind, place in _PLACES.items():
                items: list[schema.FileMount] = draft.take(kind) or []
                for item in items:
                    at = posixpath.join(place, item.get("target") or item["source"])
                    if not self._files.add_declared(draft, kind, item["source"], at):
                        file = self._project.model[kind][item["source"]]["file"]
                        self._add_host(draft, file, {"at": at, "read_only": True})
                    if item.keys() - {"source", "target"}:
                        draft.note(kind, "a file's `uid`, `gid` and `mode` can't be set")
            tmpfs = draft.take("tmpfs") or []
            for entry in [tmpfs] if isinstance(tmpfs, str) else tmpfs:
                _note_unmounted(draft, "tmpfs", entry.partition(":")[0])
            draft.take("volumes_from")
            draft.take("volumes")
            mounts = self._mounts_of(draft, draft.name)
            mount_points = {*map(_target_of, mounts)}
            mount_points |= {file["at"] for file in draft.block("files").values()}
            for mount in mounts:
                self._add_mount(draft, mount, mount_points)
        for source, users in self._users.items():
            self._add_volume(source, users)

    def _mounts_of(self, draft: Draft, name: str) -> list[schema.Mount]:
        """Return the own and inherited mounts of the service `name`. Notes go to `draft`."""
        services = self._project.model["services"]
        mounts: dict[str, schema.Mount] = {}
        # Compose refuses a cycle of `volumes_from`.
        for entry in services[name].get("volumes_from", ()):
            other, _, mode = entry.partition(":")
            if other not in services:
                reason = "only services of the file can share their volumes"
                draft.note("volumes_from", f"{entry} is left out; {reason}")
                continue
            for mount in self._mounts_of(draft, other):
                is_read_only = mode == "ro" or mount.get("read_only", False)
                mounts[mount["target"]] = {"owner": other, **mount, "read_only": is_read_only}
        mounts |= {mount["target"]: mount for mount in services[name].get("volumes", ())}
        return [*mounts.values()]

    def _add_mount(self, draft: Draft, mount: schema.Mount, mount_points: Collection[str]) -> None:
        at, source = _target_of(mount), mount.get("source", "")
        volume: Volume = {"at": at, "read_only": True} if mount.get("read_only") else {"at": at}
        bind_options, volume_options = mount.get("bind", {}), mount.get("volume", {})
        options = bind_options | volume_options
        for block, given in (("bind", bind_options), ("volume", volume_options)):
            for key in sorted(given.keys() - {"create_host_path", "nocopy", "subpath"}):
                draft.note(f"volumes.{block}.{key}", "this option of a mount is left out")
        if mount.get("consistency"):
            draft.note("volumes.consistency", "this option of a mount is left out")
        if mount["type"] == "bind":
            self._add_bind(draft, mount["source"], volume, mount_points)
            return
        if mount["type"] != "volume":
            _note_unmounted(draft, f"volumes.{mount['type']}", at)
            return
        declared = self._project.model.get("volumes", {}).get(source) or {}
        driver = declared.get("driver_opts", {})
        has_own_name = declared.get("name") not in (None, f"{self._project.model['name']}_{source}")
        for key in sorted(declared.keys() - {"name", "driver", "driver_opts", "external"}):
            draft.notes.add(f"volumes.{key}", source, "a volume has no such setting")
        flags = {*driver.get("o", "").split(",")}
        if "bind" in flags and "device" in driver:
            if has_own_name:
                draft.notes.add("volumes.name", source, "left out; it is a path of the host")
            if flags - {"bind", "ro", "rw"}:
                text = "of the options in `o`, only `bind` and `ro` are carried over"
                draft.notes.add("volumes.driver_opts", source, text)
            path = posixpath.join(driver["device"], *filter(None, [options.get("subpath")]))
            self._add_host(draft, path, {**volume, "read_only": True} if "ro" in flags else volume)
            return
        for key in ("driver", "driver_opts"):
            if declared.get(key, "local") not in ("local", {}):
                advice = "mount the storage on the nodes, and name its path in `host`"
                text = f"it is a folder of one node: {advice}"
                draft.notes.add(f"volumes.{key}", source, text)
        if declared.get("external"):
            draft.notes.add("volumes.external", source, "it is a new volume here")
        if has_own_name:
            advice = "to share it between applications, give it one name and `shared: true` in each"
            text = (
                f"{declared['name']} is left out, and the volume is named after its key; {advice}"
            )
            draft.notes.add("volumes.name", source, text)
        if (subpath := options.get("subpath")) and not source:
            draft.note("volumes.volume.subpath", "left out; the volume is anonymous")
        elif subpath:
            source = f"{source}/{subpath}"
            draft.note("volumes.volume.subpath", f"{source} is a volume of its own")
        self.has_data |= bool(source)
        source = source or f"\0{mount.get('owner', draft.name)}\0{posixpath.basename(at)}\0{at}"
        self._users[source].append(
            (draft, volume if "nocopy" in options else {**volume, "seed": True})
        )

    def _add_volume(self, source: str, users: list[tuple[Draft, Volume]]) -> None:
        """Declare one volume, whose `source` begins with NUL if it is anonymous."""
        is_anonymous = source.startswith("\0")
        preferred = source.split("\0")[2] if is_anonymous else source.removeprefix("./")
        first = users[0][0]
        is_shared = any(draft is not first for draft, _ in users)
        if is_anonymous and first.is_job and not is_shared:
            # Each task gets a new container, which starts as empty as an anonymous volume would.
            _note_unmounted(first, "volumes", users[0][1]["at"])
            return
        is_shared |= not is_anonymous and (first.is_job or first.document.get("replicas", 1) > 1)
        # Prefix the Compose project's name, so that no other application shares the volume by
        # chance.
        full_name = free_name(f"{self._project.model['name']}_{preferred}", self._shared.values())
        if is_shared:
            self._shared[source] = full_name
        elif self._prefixes_all:
            preferred = full_name
        declared: set[str] = set()
        for draft, volume in users:
            if draft.name in declared:
                draft.note("volumes", f"a volume is mounted once, so {volume['at']} is left out")
                continue
            declared.add(draft.name)
            volumes = draft.block("volumes")
            if is_shared and full_name in volumes:  # All its users must agree on a shared name.
                volumes[free_name(full_name, volumes)] = volumes[full_name]
            volumes[full_name if is_shared else free_name(preferred, volumes)] = volume
            if is_shared:
                volume["shared"] = True
            if is_shared and draft.document.get("kind") == "per_node":
                del draft.document["kind"]
                draft.note("deploy.mode", "it shares a volume, so it has one replica on that node")

    def _add_bind(
        self, draft: Draft, source: str, volume: Volume, mount_points: Collection[str]
    ) -> None:
        if _ENGINE.fullmatch(source):
            advice = "a proxy that reads labels is replaced by `zlayerd ingress print` and routes"
            draft.note("volumes", f"there is no Docker engine, so {source} is left out; {advice}")
            return
        kind = self._binds.carry_over(draft, Path(source), volume, mount_points)
        if kind == "host":
            self._add_host(draft, source, volume)
        elif kind == "named":
            self.has_data = True
            self._users[self._binds.name_of(Path(source))].append((draft, volume))

    def _add_host(self, draft: Draft, source: str, volume: Volume) -> None:
        name = re.split(r"[/\\]", source.rstrip("/\\"))[-1] or "root"
        host = source if source.startswith("/") else f"/srv/{self._project.model['name']}/{name}"
        volumes = draft.block("volumes")
        volumes[free_name(name, volumes)] = {"host": host, **volume}
        if not _OF_EVERY_NODE.fullmatch(host):
            advice = "copy it to a node and `select` that node, or put it into the image"
            draft.notes.add("volumes", host, f"it must exist on the node: {advice}")


def _note_unmounted(draft: Draft, key: str, at: str) -> None:
    effect = "it exists only if the image has it, with the image's files and owner"
    advice = "create it in the image or the command, or use /dev/shm"
    draft.note(key, f"nothing is mounted at {at}, so {effect}: {advice}")


def _target_of(mount: schema.Mount) -> str:
    return posixpath.normpath(f"/{mount['target'].lstrip('/')}")
