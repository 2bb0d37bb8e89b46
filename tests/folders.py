"""What tests read of folders."""

from pathlib import Path


def names_in(folder: Path) -> list[str]:
    return sorted(one.name for one in folder.iterdir())


def tree(folder: Path) -> dict[str, str]:
    """The text of each file below a folder, and `-> TARGET` for each link."""
    return {
        str(path.relative_to(folder)): (
            f"-> {path.readlink()}" if path.is_symlink() else path.read_text()
        )
        for path in folder.rglob("*")
        if path.is_symlink() or path.is_file()
    }


def write_tree(folder: Path, files: dict[str, str]) -> Path:
    """The reverse of `tree`."""
    for name, text in files.items():
        (path := folder / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("-> "):
            path.symlink_to(text[3:])
        else:
            path.write_text(text)
    return folder
