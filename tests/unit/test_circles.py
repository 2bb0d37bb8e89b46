"""`tools/circles.py` finds folders that import each other, also where no two files do."""

import subprocess
import sys
from pathlib import Path

import pytest

TOOL = Path(__file__).parents[2] / "tools" / "circles.py"

RUST = {
    "rust/a/Cargo.toml": "",
    "rust/a/src/lib.rs": "mod left; mod right;",
    "rust/a/src/left.rs": "mod one; use crate::right::two::Two;",
    "rust/a/src/left/one.rs": "pub struct One;",
    "rust/a/src/right/mod.rs": "mod two; mod back;",
    "rust/a/src/right/two.rs": "pub struct Two;",
    "rust/a/src/right/back.rs": "use crate::left::one::One;",
}


def python(folder: str) -> dict[str, str]:
    package = Path(folder).name
    return {
        f"{folder}/left/one.py": "",
        f"{folder}/left/deep/forth.py": f"from {package}.right import two",
        f"{folder}/right/two.py": "",
        f"{folder}/right/back.py": f"def late():\n    import {package}.left.one",
    }


def check(root: Path, files: dict[str, str]) -> tuple[int, str]:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    done = subprocess.run([sys.executable, TOOL, root], capture_output=True, text=True, check=False)
    return done.returncode, done.stderr


@pytest.mark.parametrize(
    "files",
    [RUST, python("python/zlayer_native"), python("benches"), python("tests")],
    ids=["rust", "package", "benches", "tests"],
)
def test_folders_may_import_one_way_only(tmp_path: Path, files: dict[str, str]) -> None:
    one_way = {name: text for name, text in files.items() if Path(name).stem != "back"}
    assert check(tmp_path, one_way) == (0, "")
    code, said = check(tmp_path, files)
    assert code == 1
    assert said.startswith("circle of folders in ")
    assert "  left -> right: " in said
    assert "  right -> left: back." in said
