"""Delete folders by their paths. Every recursive deletion in this package is `Folder.delete`."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
lazy import tempfile

from zlayer_native.system.files.path_folders import local_folder


def delete_tree(path: str | Path) -> None:
    """Delete a folder, if there is one, also where a program has made parts of it read-only.

    Only the links of its parents are followed, so no replica must be able to change those.

    Raises:
        MountInside: a file system is mounted in it, and it is left as it is.
        OSError: it can't be deleted.
    """
    with contextlib.suppress(FileNotFoundError), local_folder(Path(path).parent) as parent:
        parent.delete(Path(path).name)


def try_delete_tree(path: str | Path) -> None:
    """Delete a folder like `delete_tree`, and ignore errors."""
    with contextlib.suppress(OSError):
        delete_tree(path)


@contextlib.contextmanager
def temporary_folder(prefix: str = "zlayerd-", parent: Path | None = None) -> Iterator[Path]:
    """Provide a new private folder, and delete it afterwards with `delete_tree`."""
    folder = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
    try:
        yield folder
    finally:
        delete_tree(folder)
