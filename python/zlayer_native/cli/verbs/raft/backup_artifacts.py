"""The artifacts that go with a backup: a folder of files, each named by its SHA-256."""

import shutil
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model.saved_artifacts import ARTIFACT_NAMES, verify_artifact
from zlayer_native.system.files import presence
from zlayer_native.system.files.new_file import NewFile


def verified(folder: Path | None) -> list[Path]:
    """Return the artifacts in a folder, after checking their hashes."""
    if folder is None:
        return []
    if not presence.is_dir(folder):
        raise ConfigError(f"--artifacts {folder} is not a folder")
    files = sorted(presence.matching(folder, ARTIFACT_NAMES))
    for file in files:
        verify_artifact(file)
    return files


def restore(files: Sequence[Path], data_dir: Path) -> None:
    """Copy artifacts into a server's data directory."""
    store = data_dir / "artifacts"
    for file in files:
        store.mkdir(0o700, exist_ok=True)
        if presence.exists(store / file.name):
            continue
        with file.open("rb") as content, NewFile(store / file.name) as copy:
            shutil.copyfileobj(content, copy)
