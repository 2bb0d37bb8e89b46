"""The source distribution: complete, clean, and built with or without git."""

import re
import subprocess
import sys
import tarfile
from email import message_from_bytes
from pathlib import Path

from tests.installations import ROOT

#: Tracked files that are of no use outside the repository.
LEFT_OUT = (".ci/", ".github/")


def build(source: Path, out: Path) -> Path:
    """Call the backend as pip does."""
    program = "import sys, build_backend; print(build_backend.build_sdist(sys.argv[1]))"
    done = subprocess.run(
        [sys.executable, "-c", f"import sys; sys.path.insert(0, 'tools'); {program}", out],
        cwd=source,
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return out / done.stdout.splitlines()[-1]


def test_the_sdist_has_all_sources_and_is_reproducible_outside_git(tmp_path: Path, monkeypatch):
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")  # For maturin.
    first = build(ROOT, tmp_path / "first")
    with tarfile.open(first) as archive:
        archive.extractall(tmp_path / "unpacked")
        names = {name.partition("/")[2] for name in archive.getnames()}
    source = tmp_path / "unpacked" / first.name.removesuffix(".tar.gz")
    metadata = message_from_bytes((source / "PKG-INFO").read_bytes())
    assert (metadata["Name"], source.name) == (
        "zlayer-native",
        f"zlayer_native-{metadata['Version']}",
    )
    assert not re.findall(r"\]\((?!https://).*?\)", metadata.get_payload()), "broken on PyPI"
    assert {"rust/zlayer-guard/Cargo.toml", "requirements/worker.txt", "Cargo.lock"} <= names
    if (ROOT / ".git").exists():
        tracked = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()
        wanted = {n for n in tracked if not n.startswith(LEFT_OUT) and (ROOT / n).exists()}
        assert names == {*wanted, "PKG-INFO", "COMMIT"}
        head = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True)
        assert (source / "COMMIT").read_text()[:8] == head[:8]

    for junk in (
        ".venv/pyvenv.cfg",
        "target/debug/zlayer-guard",
        "data/admin.token",
        "python/zlayer_native/_native.abi3.so",
        "python/zlayer_native/_bin/zlayer-guard",
        "tests/__pycache__/conftest.pyc",
        "tests/.hypothesis/example",
    ):
        (source / junk).parent.mkdir(parents=True, exist_ok=True)
        (source / junk).touch()
    second = build(source, tmp_path / "second")
    with tarfile.open(second) as archive:
        assert {name.partition("/")[2] for name in archive.getnames()} == names
    assert second.read_bytes() == first.read_bytes()
