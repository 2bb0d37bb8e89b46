"""`cp` for an image works without loading code, which it must not do inside the container."""

import io
import subprocess
import sys
import tarfile
from pathlib import Path

from zlayer_native.replicas.containers import copy_program

PROGRAM = f"""
import sys
sys.path.insert(0, {str(Path(copy_program.__file__).parents[3])!r})
from zlayer_native.replicas.containers import copy_program
copy_program._finish_loading()
getattr(copy_program, sys.argv[1])(*sys.argv[2:])
"""


def run(*arguments, stdin=b""):
    command = [sys.executable, "-S", "-P", "-c", PROGRAM, *arguments]
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def test_a_folder_is_sent_without_its_excluded_files(tmp_path):
    (tmp_path / "site/naïve").mkdir(parents=True)
    (tmp_path / "site/naïve/page").write_text("text")
    (tmp_path / "site/debug.log").touch()
    (tmp_path / "site/link").symlink_to("naïve/page")
    with tarfile.open(fileobj=io.BytesIO(run("_send", tmp_path / "site", "*.log"))) as archive:
        assert {Path(name).name for name in archive.getnames()} == {"site", "naïve", "page", "link"}


def test_a_partial_copy_is_received_without_its_torn_file(tmp_path):
    files = {"data/naïve": b"text", "data/cut": b"te", "torn/0": b"cut", "partial": b""}
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as archive:
        for name, content in files.items():
            (member := tarfile.TarInfo(name)).size = len(content)
            archive.addfile(member, io.BytesIO(content))
    run("_receive", tmp_path, "site", stdin=packed.getvalue())
    assert sorted(tmp_path.rglob("*")) == [tmp_path / "site", tmp_path / "site/naïve"]
