"""The artifacts that go with a backup: a folder of files, each named by its SHA-256."""

from __future__ import annotations

import hashlib
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.client.following.backend import is_passing
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paths import ARTIFACTS
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.model.text import text
from zlayer_native.system.files.new_file import NewFile

_HASH_NAME = "[0-9a-f]" * 64


def in_use(api: Api) -> dict[str, int]:
    """Return the size of each artifact that a kept version uses, by hash."""
    try:
        return {item["sha256"]: item["size"] for item in api.get(ARTIFACTS)["items"]}
    except ApiError as error:
        if is_passing(error):
            raise
        return {}  # A server from before artifacts; any other refusal meets the backup, too.


def save(api: Api, artifacts: Mapping[str, int], folder: Path | None) -> None:
    """Download the artifacts that `folder` lacks; without a folder, say that they are left out."""
    amount = f"{len(artifacts)} artifact{'s' * (len(artifacts) != 1)}"
    amount += f" ({text.size(sum(artifacts.values()))})"
    if folder is None:
        if artifacts:
            output.note(
                f"the backup does not contain the {amount} that services use: save them with"
                " --artifacts DIR, or apply those services again after a restore"
            )
        return
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise ConfigError(f"--artifacts {folder}: can't be created: {error.strerror}") from None
    for sha256 in artifacts:
        file = folder / sha256
        if not file.exists():
            api.download(f"{ARTIFACTS}/{sha256}", file)
        _verify(file)
    output.note(f"{folder} has the backup's {amount}")


def verified(folder: Path | None) -> list[Path]:
    """Return the artifacts in a folder, after checking their hashes."""
    if folder is None:
        return []
    if not folder.is_dir():
        raise ConfigError(f"--artifacts {folder} is not a folder")
    files = sorted(folder.glob(_HASH_NAME))
    for file in files:
        _verify(file)
    return files


def restore(files: Sequence[Path], data_dir: Path) -> None:
    """Copy artifacts into a server's data directory."""
    store = data_dir / "artifacts"
    for file in files:
        store.mkdir(0o700, exist_ok=True)
        if (store / file.name).exists():
            continue
        with file.open("rb") as content, NewFile(store / file.name) as copy:
            shutil.copyfileobj(content, copy)


def _verify(file: Path) -> None:
    try:
        with file.open("rb") as content:
            found = hashlib.file_digest(content, "sha256").hexdigest()
    except OSError as error:
        raise ConfigError(f"{file}: can't be read: {error.strerror}") from None
    if found != file.name:
        raise ConfigError(f"{file} is damaged (its SHA-256 is {found}); remove it and try again")
