"""The client's work with local files, on any system.

The workflow runs this file on macOS and Windows, and `programs/test_windows.py` under Wine. So it
needs no cluster, no extension and no fixture of `conftest.py`.
"""

import io
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from zlayer_native.errors import ConfigError, Refused
from zlayer_native.model.packing import checkout, packing
from zlayer_native.model.scalars import units
from zlayer_native.system.archives import listing, unpacking
from zlayer_native.system.files.new_file import NewFile
from zlayer_native.system.files.path_folders import PathFolder, local_folder
from zlayer_native.system.windows.names import why_not_on_windows

ON_WINDOWS = sys.platform == "win32"
SCRIPT = b"#!/bin/sh\necho hello\n"


def write(root: Path, files: dict[str, bytes]) -> Path:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)
    return root


def read(root: Path) -> dict[str, bytes]:
    files = (one for one in root.rglob("*") if one.is_file())
    return {one.relative_to(root).as_posix(): one.read_bytes() for one in files}


def archive(files: dict[str, bytes | str]) -> io.BytesIO:
    """Text is the target of a link."""
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            if isinstance(content, str):
                member.type, member.linkname = tarfile.SYMTYPE, content
                tar.addfile(member)
            else:
                member.size, member.mode = len(content), 0o444
                tar.addfile(member, io.BytesIO(content))
    return io.BytesIO(packed.getvalue())


def members(packed: packing.Packed) -> dict[str, tuple[int, bytes | str]]:
    whole = b"".join(packed.chunks())
    assert len(whole) == packed.size
    with tarfile.open(fileobj=io.BytesIO(whole)) as tar:
        return {
            one.name: (one.mode, one.linkname or tar.extractfile(one).read())
            for one in tar
            if not one.isdir()
        }


def ignores_case(folder: Path) -> bool:
    return Path(str(folder).swapcase()).exists()


def git(folder: Path, *words: str, input: bytes = b"") -> str:
    settings = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    command = ["git", *settings, "-c", "commit.gpgsign=false", *words]
    done = subprocess.run(command, cwd=folder, input=input, capture_output=True, check=True)
    return done.stdout.decode().strip()


def test_a_folder_has_one_hash_on_every_system(tmp_path: Path):
    files = {"run": SCRIPT, "src/é.py": b"pass\n", "src/B": b"\r\n\x1a", "src/a.log": b""}
    root = write(tmp_path / "app", {**files, ".zlayerignore": b"/src/*.log\r\n", "app.yaml": b""})
    write(root, {"src/__pycache__/a.pyc": b""})
    (root / "run").chmod(0o755)
    packed = packing.pack(root, without={os.path.realpath(root / "app.yaml")})
    assert [*members(packed)] == [".zlayerignore", "run", "src/B", "src/é.py"]
    # As release 0.2.0 has it, on Linux.
    assert packed.sha256 == "452223d8e56f7a7bf281c7174db6765371f782c1a7c77bb131f33e19fd12fb79"


def test_a_checkout_for_windows_gives_the_artifact_of_one_for_linux(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    assert shutil.which("git"), "git is not installed"
    files = {
        "tool": b"echo no first line\n",
        "plain.py": SCRIPT,
        "sub/text": b"one\ntwo\n",
        "dos.txt": b"kept\r\n",
        "data": b"\0\n\r\n",
        "start.bat": b"echo\n",
        ".gitattributes": b"*.bat text eol=crlf\n",
    }
    origin = write(tmp_path / "origin", {f"app/{name}": one for name, one in files.items()})
    git(origin, "init")
    git(origin, "-c", "core.autocrlf=false", "add", ".")
    git(origin, "update-index", "--chmod=+x", "app/tool")
    blob = git(origin, "hash-object", "-w", "--stdin", input=b"sub/text")
    git(origin, "update-index", "--add", "--cacheinfo", f"120000,{blob},app/link")
    git(origin, "commit", "-m", "all")
    as_on_windows = ["-c", "core.autocrlf=true", "-c", "core.symlinks=false"]
    git(tmp_path, "clone", *as_on_windows, "origin", "windows")
    (app := tmp_path / "windows" / "app").joinpath("tool").chmod(0o644)
    assert (app / "sub/text").read_bytes() == b"one\r\ntwo\r\n"

    monkeypatch.setattr(packing, "_HAS_MODES", False)
    assert members(packed := packing.pack(app)) == {
        **{name: (0o644, content) for name, content in files.items()},
        "tool": (0o755, files["tool"]),
        "start.bat": (0o644, b"echo\r\n"),
        "link": (0o777, "sub/text"),
    }
    assert not packed.warnings
    if not ON_WINDOWS:
        monkeypatch.undo()
        git(tmp_path, "clone", "-c", "core.autocrlf=false", "origin", "linux")
        assert packing.pack(tmp_path / "linux" / "app").sha256 == packed.sha256

    monkeypatch.setattr(packing, "_HAS_MODES", False)
    (app / "link").write_bytes(b"../../outside")
    with pytest.raises(ConfigError, match="leads outside the folder"):
        packing.pack(app)


def test_a_line_end_between_two_chunks_is_converted():
    chunks = [b"a\r", b"\nb\r", b"\r", b"\n\r"]
    assert b"".join(checkout.with_line_feeds(chunks)) == b"a\nb\r\n\r"


def test_a_script_with_crlf_is_named(tmp_path: Path):
    root = write(tmp_path, {"a.sh": b"echo\r\n", "b.sh": b"echo\n", "c.txt": b"text\r\n"})
    (warning,) = packing.pack(root).warnings
    assert warning.startswith("scripts with CRLF line ends fail on Linux: a.sh;")


@pytest.mark.parametrize(
    "name", ["a:b", "..\\up", "C:x", "what?", "dot.", "space /a", "nul", "d/Com1.txt", "\udcff"]
)
def test_a_name_that_windows_lacks(name: str):
    assert why_not_on_windows(name)


@pytest.mark.parametrize("name", ["console", "com10", "../a.b/.c", "é ü"])
def test_a_name_that_windows_has(name: str):
    assert not why_not_on_windows(name)


def test_each_fetched_file_arrives_or_is_named(tmp_path: Path):
    odd = ["12:00.log", "..\\up", "aux.c", "dot."]
    twins = ["readme", "DATA/inner", "SUB"]
    names = ["README", "Data", "sub/a", "dot", *odd, *twins, "last"]
    files = {name: name.encode() + b"\n\x1a" for name in names}
    (folder := tmp_path / "to").mkdir()
    left_out = unpacking.unpack(archive({**files, "link": "last"}), folder).left_out
    assert left_out.keys() - {"link"} == {*odd * ON_WINDOWS, *twins * ignores_case(tmp_path)}
    unpacking.discard(folder, left_out)  # It must not take a twin for them.
    files["link"] = files["last"]
    assert read(folder) == {name: one for name, one in files.items() if name not in left_out}
    assert [one.name for one in tmp_path.iterdir()] == ["to"]


def test_a_fetched_file_replaces_none_that_is_spelt_otherwise(tmp_path: Path):
    old = write(tmp_path / "old", {"Model": b"old", "same": b"old"})
    with unpacking.staging(tmp_path) as staged:
        (new := staged / "new").mkdir()
        unpacking.unpack(archive({"model": b"new", "same": b"new"}), new)
        if ignores_case(tmp_path):
            with pytest.raises(Refused, match="differs only in case"):
                unpacking.publish(new, old)
            assert read(old) == {"Model": b"old", "same": b"old"}
        else:
            unpacking.publish(new, old)
            assert read(old) == {"Model": b"old", "model": b"new", "same": b"new"}
    assert [one.name for one in tmp_path.iterdir()] == ["old"]


@pytest.mark.parametrize("opened", [PathFolder.own, local_folder])
def test_both_kinds_of_folders_list_and_delete_alike(tmp_path: Path, opened):
    write(tmp_path, {"top/b/deep/x": b"1", "top/a": b"22", "top/skipped/y": b"", "other": b""})
    with opened(tmp_path) as root:
        found = listing.entries(root, {"": "top"}, {}, listing.Excludes(["skipped"]))
        sizes = [(name, one.size) for name, one in found.items()]
        assert sizes == [("", 0), ("a", 2), ("b", 0), ("b/deep", 0), ("b/deep/x", 1)]
        last = [one.name for one in root.walk("top/b", folders_last=True)]
        assert last == ["top/b/deep/x", "top/b/deep"]
        assert [*listing.matches(root, "**/x", {})] == ["top/b/deep/x"]
        root.delete("top")
        assert root.names() == ["other"]


def test_a_new_file_has_its_bytes_and_replaces_none(tmp_path: Path):
    with NewFile(tmp_path / "token") as new:
        new.write(b"one\ntwo\x1a")
    with pytest.raises(ConfigError), NewFile(tmp_path / "token") as new:
        new.write(b"other")
    assert read(tmp_path) == {"token": b"one\ntwo\x1a"}


def test_signals_have_the_numbers_of_linux():
    assert [units.signal_number(one) for one in ("HUP", "SIGUSR1", "winch")] == [1, 10, 28]
    assert [units.signal_name(one) for one in (3, 6, 12, 40)] == [
        *("SIGQUIT", "SIGABRT", "SIGUSR2", "40")
    ]
