"""An error is never mistaken for an absent file, in the code that keeps users' data."""

from __future__ import annotations

import ast
import errno

import pytest

from tests.builds import ROOT
from zlayer_native.system.files import presence

CHECKS = ("exists", "is_dir", "is_file", "is_symlink")
#: The folders of the package that write, move or delete stored data.
KEEPERS = ("node", "replicas", "system", "cli/verbs/raft", "client/admin", "client/inside")


def test_the_answers_are_those_of_pathlib(tmp_path):
    (tmp_path / "file").touch()
    for name, target in {"link": "file", "dangling": "absent", "loop": "loop", "up": ".."}.items():
        (tmp_path / name).symlink_to(target)
    for path in (*tmp_path.iterdir(), tmp_path, tmp_path / "file/below", tmp_path / "a\0"):
        for check in CHECKS:
            assert getattr(presence, check)(path) == getattr(path, check)(), (path, check)


@pytest.mark.parametrize("check", CHECKS)
def test_other_errors_are_raised(tmp_path, check):
    with pytest.raises(OSError) as raised:
        getattr(presence, check)(tmp_path / ("a" * 300))
    assert raised.value.errno == errno.ENAMETOOLONG


def test_code_that_keeps_data_does_not_ask_pathlib():
    package = ROOT / "python/zlayer_native"
    calls = [
        f"{file.relative_to(package)}:{node.lineno}"
        for folder in KEEPERS
        for file in (package / folder).rglob("*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and node.func.attr in CHECKS
        and not (node.args or node.keywords)
        # By convention `entry` is an `os.DirEntry`, whose methods do raise.
        and ast.unparse(node.func.value) != "entry"
    ]
    assert not calls, "use zlayer_native.system.files.presence"
