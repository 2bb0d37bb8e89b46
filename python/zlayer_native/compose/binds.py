"""Decides what becomes of a path that a service mounts from the caller's machine.

Programs and settings are shipped at each `apply`. A path that a service writes to may hold live
data, so it stays on the node unless the user names it with `--ship`.
"""

import os
import posixpath
import shlex
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Literal

from zlayer_native.compose import schema
from zlayer_native.compose.document import Volume
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.project_files import ProjectFiles, files_below, is_program
from zlayer_native.compose.reading import Project
from zlayer_native.errors import ConfigError

#: Mount points that hold configuration, even if they are not mounted read-only.
_OF_SETTINGS = ("/etc/", "/usr/local/etc/", "/docker-entrypoint")


class Binds:
    """The bind mounts of a project.

    Args:
        project: what Compose has read.
        files: adds the files that are shipped.
        shipped: the paths of `--ship`, relative to the project's folder or the working directory.
        data_folders: the folders that earlier imports have turned into named volumes.

    Attributes:
        data_folders: the same, with those of this import.

    Raises:
        ConfigError: no service mounts one of `shipped`.
    """

    def __init__(
        self,
        project: Project,
        files: ProjectFiles,
        shipped: Collection[Path],
        data_folders: Collection[str],
    ) -> None:
        self.data_folders = {*data_folders}
        self._folder = Path(os.path.normpath(project.folder))
        self._files = files
        binds = [*_binds_of(project.model["services"])]
        sources = {Path(mount["source"]) for mount in binds}
        self._shipped = {self._source_named(path, sources) for path in shipped}
        self._written = {
            Path(mount["source"])
            for mount in binds
            if not mount.get("read_only") and not _is_for_settings(mount["target"])
        } - self._shipped

    def name_of(self, path: Path) -> str:
        """Return a path as a Compose file would have it."""
        if not path.is_relative_to(self._folder):
            return str(path)
        return f"./{path.relative_to(self._folder).as_posix()}".removesuffix("/.")

    def carry_over(
        self, draft: Draft, path: Path, volume: Volume, mount_points: Collection[str]
    ) -> Literal["named", "host"] | None:
        """Ship a mount's source, or else return the kind of volume that it has to become."""
        at, is_writable = volume["at"], "read_only" not in volume
        name = self.name_of(path)
        if path in self._shipped:
            self._ship_chosen(draft, path, at, mount_points, is_writable=is_writable)
            return None
        if not path.is_relative_to(self._folder):
            return "host"
        files = files_below(path)
        is_missing_file = path.suffix not in ("", ".d") and not os.path.lexists(path)
        if not files and not is_missing_file:
            self.data_folders |= {name} if is_writable else set()
            draft.notes.add("volumes", name, "it has no files here, so it becomes a named volume")
            return "named"
        if name in self.data_folders:
            text = "an earlier import made it a named volume, so its files here are not used"
            draft.notes.add("volumes", name, f"{text}; {self._advice(path)}")
            return "named"
        if not files:
            return "host"
        if files == [path]:
            obstacle = self._add_file(draft, path, at, is_writable=is_writable)
        else:
            obstacle = self._add_folder(draft, path, files, volume, mount_points)
        if obstacle is None:
            return None
        draft.notes.add(
            "volumes", name, f"it is not shipped, because {obstacle}; {self._advice(path)}"
        )
        return "host"

    def _add_file(self, draft: Draft, path: Path, at: str, *, is_writable: bool) -> str | None:
        """Add a mounted file; if that is not possible, return why."""
        is_code = is_program(path)
        if is_code or not self._files.add_one_by_one(draft, path, [path], at):
            if path in self._written and not is_code:
                return "a service may keep data in it"
            if obstacle := self._files.ship(draft, path, at, ()):
                return obstacle
        if is_writable:
            draft.notes.add("volumes", self.name_of(path), "a mounted file is read-only here")
        return None

    def _add_folder(
        self,
        draft: Draft,
        path: Path,
        files: list[Path],
        volume: Volume,
        mount_points: Collection[str],
    ) -> str | None:
        """Add a mounted folder, given its first `files`; if that is not possible, return why."""
        at = volume["at"]
        if any(written.is_relative_to(path) and not written.is_file() for written in self._written):
            return "a service may keep data in it"
        if "read_only" in volume and self._written.isdisjoint(path.parents):
            return self._files.ship(draft, path, at, mount_points)
        if not self._files.add_one_by_one(draft, path, files, at):
            return "a service may keep data in it"
        effect = "the image's other files there stay, and what is written there is not kept"
        advice = f"to ship the whole folder, import with --ship {shlex.quote(self.name_of(path))}"
        text = f"its files are mounted one by one, so {effect}; {advice}"
        draft.notes.add("volumes", self.name_of(path), text)
        return None

    def _ship_chosen(
        self, draft: Draft, path: Path, at: str, mount_points: Collection[str], *, is_writable: bool
    ) -> None:
        name = self.name_of(path)
        obstacle = self._files.ship(
            draft, path, at, mount_points, is_writable=is_writable, is_chosen=True
        )
        if obstacle is not None:
            raise ConfigError(f"--ship: {name} can't be shipped: {obstacle}")
        self.data_folders.discard(name)
        if is_writable:
            effect = "no other replica sees its changes, and they are lost when it is replaced"
            draft.notes.add("volumes", name, f"each replica gets a copy, so {effect}")
        for inner in sorted(self._written):
            if path in inner.parents and inner.is_dir() and files_below(inner):
                advice = "if it has data, list it in .zlayerignore"
                draft.notes.add("volumes", self.name_of(inner), f"it is inside {name}: {advice}")

    def _advice(self, path: Path) -> str:
        option = f"--ship {shlex.quote(self.name_of(path))}"
        return f"if it has code or settings and no data, import with {option}"

    def _source_named(self, given: Path, sources: Collection[Path]) -> Path:
        for path in (self._folder / given, given.absolute()):
            if (source := Path(os.path.normpath(path))) in sources:
                return source
        mounted = ", ".join(sorted(map(self.name_of, sources))) or "nothing"
        raise ConfigError(f"--ship: no service mounts {given}; they mount {mounted}")


def _is_for_settings(target: str) -> bool:
    return posixpath.normpath(f"/{target.lstrip('/')}").startswith(_OF_SETTINGS)


def _binds_of(services: Mapping[str, schema.Service]) -> Iterator[schema.Mount]:
    for service in services.values():
        yield from (mount for mount in service.get("volumes", ()) if mount["type"] == "bind")
