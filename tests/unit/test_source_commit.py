"""`tools/source_commit.py` may run twice at once: parallel stages of the gate each build."""

import runpy
import shutil
import subprocess
import sys
from pathlib import Path

TOOL = Path(__file__).parents[2] / "tools" / "source_commit.py"


def test_another_build_may_finish_just_before_the_rename(tmp_path, monkeypatch):
    package = tmp_path / "python" / "zlayer_native"
    package.mkdir(parents=True)
    (tmp_path / "COMMIT").write_text("0123abcd\n")
    (tmp_path / "tools").mkdir()
    tool = shutil.copy(TOOL, tmp_path / "tools")
    replace = Path.replace

    def replace_after_another_build(path, target):
        subprocess.run([sys.executable, tool], check=True)
        return replace(path, target)

    monkeypatch.setattr(Path, "replace", replace_after_another_build)
    runpy.run_path(tool)["write_commit"]()
    written = {path.name: path.read_text() for path in (package / "_bin").iterdir()}
    assert written == {"commit": "0123abcd"}
