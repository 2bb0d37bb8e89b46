"""Find import circles between the files, and between the folders, of each crate and package.

A circle is a set of files of which each one uses something of the next. Uses are read from the
source text: in Rust from `use` items and from paths in the code, in Python from every import, lazy
ones included. A name that a facade (`mod.rs`, `lib.rs`,
`__init__.py`) hands on counts as a use of the file that defines it. Rust's tests are left out.

Folders are compared with what lies beside them: within each folder, a subfolder counts as one
file that has the uses of all files below it. In Rust, `name.rs` belongs to the folder `name`.

`python tools/circles.py [ROOT]` prints each circle with its arrows and exits 1 if there is one.
"""

import sys
from collections.abc import Callable, Iterable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from arrows import Arrows, python_arrows, rust_arrows


def circles(arrows: Arrows) -> list[list[Path]]:
    """Return the strongly connected components of more than one file, each sorted."""
    index: dict[Path, int] = {}
    low: dict[Path, int] = {}
    stack: list[Path] = []
    found: list[list[Path]] = []

    def visit(file: Path) -> None:
        index[file] = low[file] = len(index)
        stack.append(file)
        for used in arrows.get(file, {}):
            if used not in index:
                visit(used)
                low[file] = min(low[file], low[used])
            elif used in stack:
                low[file] = min(low[file], index[used])
        if low[file] == index[file]:
            component = []
            while not component or component[-1] != file:
                component.append(stack.pop())
            if len(component) > 1:
                found.append(sorted(component))

    for file in sorted(arrows):
        if file not in index:
            visit(file)
    return found


def source_folders(root: Path) -> Iterable[tuple[Path, Callable[[Path], Arrows]]]:
    """Yield each crate's and package's folder with the function that reads its arrows."""
    for manifest in sorted([*root.glob("rust/*/Cargo.toml"), *root.glob("benches/*/Cargo.toml")]):
        if (manifest.parent / "src").is_dir():
            yield manifest.parent / "src", rust_arrows
    yield root / "python" / "zlayer_native", python_arrows
    yield root / "benches", python_arrows
    yield root / "tests", python_arrows


def between_folders(arrows: Arrows) -> Arrows:
    """Return each arrow as one between the two entries of the folder that holds both its ends."""
    lifted: Arrows = {}
    for file, uses in arrows.items():
        for used in uses:
            pairs = zip(_entries(file), _entries(used), strict=False)
            start, end = next((pair for pair in pairs if pair[0] != pair[1]), (file, used))
            example = f"{file.name} uses {used.name}"
            lifted.setdefault(start, {}).setdefault(end, set()).add(example)
    return lifted


def _entries(file: Path) -> list[Path]:
    """Return the folders that a file belongs to, from the outermost one on, and then the file."""
    own = file.with_suffix("")
    return [*reversed(file.parents), *([own] if own.is_dir() else []), file]


def _describe(circle: list[Path], arrows: Arrows, folder: Path) -> str:
    return "\n".join(
        f"  {start.relative_to(folder)} -> {end.relative_to(folder)}: "
        + ", ".join(sorted(arrows[start][end]))
        for start in circle
        for end in sorted(set(circle) & arrows[start].keys())
    )


def report(root: Path) -> list[str]:
    """Return one text for each circle below `root`."""
    texts = []
    for folder, read in source_folders(root):
        place, files = folder.relative_to(root), read(folder)
        for circle in circles(files):
            arrows = _describe(circle, files, folder)
            texts.append(f"circle of {len(circle)} files in {place}:\n{arrows}")
        folders = between_folders(files)
        for circle in circles(folders):
            if any(entry.is_dir() for entry in circle):
                arrows = _describe(circle, folders, folder)
                texts.append(f"circle of folders in {place}:\n{arrows}")
    return texts


def main() -> int:
    """Print every circle; return the exit code."""
    root = Path(sys.argv[1] if len(sys.argv) > 1 else Path(__file__).parent.parent).resolve()
    texts = report(root)
    for text in texts:
        print(text, file=sys.stderr)
    return 1 if texts else 0


if __name__ == "__main__":
    sys.exit(main())
