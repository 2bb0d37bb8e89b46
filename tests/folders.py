"""What tests read of folders."""

from pathlib import Path


def names_in(folder: Path) -> list[str]:
    return sorted(one.name for one in folder.iterdir())
