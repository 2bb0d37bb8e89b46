"""The artifacts that are saved with a backup: files that are named by their SHA-256."""

import hashlib
from pathlib import Path

from zlayer_native.errors import ConfigError

#: A glob pattern for the files in a directory of artifacts.
ARTIFACT_NAMES = "[0-9a-f]" * 64


def verify_artifact(file: Path) -> None:
    """Raise `ConfigError` unless a file's SHA-256 equals its name."""
    try:
        with file.open("rb") as content:
            actual = hashlib.file_digest(content, "sha256").hexdigest()
    except OSError as error:
        raise ConfigError(f"{file}: can't be read: {error.strerror}") from None
    if actual != file.name:
        raise ConfigError(f"{file} is damaged (its SHA-256 is {actual}); remove it and try again")
