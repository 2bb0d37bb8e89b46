"""Packs the files and folders of a container's `mounts` into one artifact.

The artifact is the part of the sources' common folder that the container can see.
"""

import os
import tarfile
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.packing import (
    Contents,
    Entry,
    Packed,
    entries_of,
    pack_entries,
    translate_read_errors,
)
from zlayer_native.model.packing.selection import select


def visible_paths(
    source: Path, at: str, mount_points: Iterable[str], warn: Callable[[str], None]
) -> Iterator[str]:
    """Yield the paths that a container sees of a file or folder which is mounted at `at`.

    As with a bind mount, that includes what git ignores, but not what other mounts cover.
    """
    if source.is_dir():
        covered = {str(source / inner) for inner in _below(at, mount_points).values()}
        yield from (found.path for found in select(source, warn, obeys_git=False, skipped=covered))
    else:
        yield str(source)


def pack_mounts(
    sources: Mapping[str, Path],
    others: Mapping[str, bool],
    admit: Callable[[Contents], None] | None = None,
    without: Collection[str] = (),
) -> tuple[Packed, dict[str, str]]:
    """Pack the sources of mounts. Return the artifact, and the path of each source in it.

    Args:
        sources: the local paths, by their paths in the container.
        others: the container's other mount points, each with whether it is a folder.
        admit: as for `pack`.
        without: real paths of files that are left out of folders.

    Raises:
        ConfigError: a file can't be read or packed.
    """
    real = {at: _real_source(source) for at, source in sources.items()}
    mount_points = {**others, **{at: source.is_dir() for at, source in real.items()}}
    root = _common_folder(source if source.is_dir() else source.parent for source in real.values())
    names = {at: source.relative_to(root).as_posix() for at, source in real.items()}
    warnings: list[str] = []
    paths = [str(source) for source in real.values() if source != root]
    with translate_read_errors(root):
        for at, source in real.items():
            visible = visible_paths(source, at, mount_points, warnings.append)
            paths += (path for path in visible if os.path.normpath(path) not in without)
        entries = entries_of(root, paths, warnings.append)
    # A mount point can't be created inside a read-only mount, so the artifact has it.
    for at, name in names.items():
        for point, inner in _below(at, mount_points).items():
            for entry in _mount_point(PurePosixPath(name, inner), is_folder=mount_points[point]):
                entries.setdefault(entry.name, entry)
    return pack_entries(root, entries.values(), admit, warnings), names


def _real_source(source: Path) -> Path:
    with translate_read_errors(source):
        source.stat()
    if not (source.is_dir() or source.is_file()):
        raise ConfigError(f"{source} is not a folder or a regular file; mount it as a host volume")
    return source.resolve()


def _common_folder(folders: Iterable[Path]) -> Path:
    try:
        return Path(os.path.commonpath([*folders]))
    except ValueError:
        raise ConfigError("mounts: the paths are on different drives; put them on one") from None


def _below(at: str, mount_points: Iterable[str]) -> dict[str, PurePosixPath]:
    """Return the mount points inside the folder `at`, each with its path relative to `at`."""
    inside = (point for point in mount_points if point.startswith(f"{at}/"))
    return {point: PurePosixPath(point).relative_to(at) for point in inside}


def _mount_point(path: PurePosixPath, *, is_folder: bool) -> Iterator[Entry]:
    if not is_folder:
        yield Entry(str(path), tarfile.REGTYPE, 0o644, is_mount_point=True)
    for folder in (path, *path.parents)[0 if is_folder else 1 : -1]:
        yield Entry(str(folder), tarfile.DIRTYPE, 0o755)
