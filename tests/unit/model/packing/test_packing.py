"""Packing: equal contents give equal bytes, and ignore files work as they do in git."""

import contextlib
import hashlib
import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.requirements import require
from tests.unit.model.packing.trees import opened, tree
from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.local_files import resolve
from zlayer_native.model.packing import packing
from zlayer_native.model.packing.mounted import pack_mounts
from zlayer_native.model.packing.packing import Contents, pack
from zlayer_native.model.services import read_services


def packed_files(folder: Path) -> set[str]:
    with opened(folder) as archive:
        return {one.name for one in archive if not one.isdir() and "ignore" not in one.name}


def test_equal_contents_have_one_hash_whatever_the_name_order_times_and_umask(
    tmp_path: Path,
) -> None:
    files = {"main.py": "print(1)", "lib/ä.py": "", "lib/" + "x" * 200: "long name"}
    first = tree(tmp_path / "a", files)
    second = tree(tmp_path / "b", dict(reversed(files.items())))
    os.utime(second / "main.py", (1, 1))
    (second / "main.py").chmod(0o600)
    one, other = pack(first), pack(second)
    assert (one.sha256, one.name, one.size) == (other.sha256, other.name, other.size)
    assert hashlib.sha256(b"".join(one.chunks())).hexdigest() == one.sha256
    # Another hash here would roll out every service again after an upgrade.
    assert one.sha256 == "baef5811aef36fa85b83d34cf9d3ffcef22cde3c7b7735833d6cae00ea040f0d"


def test_contents_names_and_the_executable_bit_change_the_hash(tmp_path: Path) -> None:
    file = tree(tmp_path, {"run": "1", ".zlayerignore": ".*"}) / "run"
    seen = {pack(tmp_path).sha256}
    for change in (
        lambda: file.write_text("2"),
        lambda: file.chmod(0o700),
        lambda: file.rename(tmp_path / "go"),
    ):
        change()
        seen.add(pack(tmp_path).sha256)
    assert len(seen) == 4
    with opened(tmp_path) as archive:
        assert [(one.name, one.mode, one.uid) for one in archive] == [("go", 0o755, 0)]


@pytest.mark.parametrize(
    ("outer", "inner"),
    [
        ("*.log\n!keep.log", ""),
        ("/a.py\nbuild/", ""),
        ("*.py", "!b.py"),
        ("*\n!*/\n!*.py", ""),
        ("build\n!build/out.py", ""),
        ("src/*\n!src/deep", "# nothing"),
        ("**/deep/*.log", "/a.py"),
        ("deep/", "!deep/"),
        ("src/**\n!src/a.py", ""),
        ("*\n!src/\n!a.py", ""),
    ],
)
def test_gitignore_leaves_out_what_git_does(tmp_path: Path, outer: str, inner: str) -> None:
    require(git="git")
    names = "a.py x.log keep.log build/out.py src/a.py src/b.py src/deep/c.py src/deep/y.log"
    rules = {".gitignore": outer, "src/.gitignore": inner}
    tree(tmp_path, dict.fromkeys(names.split(), "") | rules)
    env = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, env=env, check=True)
    listing = ["git", "ls-files", "--others", "--exclude-standard"]
    kept = subprocess.check_output(listing, cwd=tmp_path, env=env, text=True).split()
    assert packed_files(tmp_path) == {name for name in kept if "ignore" not in name}


def test_zlayerignore_overrides_gitignore_and_the_defaults_apply(tmp_path: Path) -> None:
    names = ["main.py", "model.pkl", "docs/a.md", ".git/HEAD", ".venv/x", "__pycache__/m.pyc"]
    rules = {".gitignore": "*.pkl", ".zlayerignore": "!model.pkl\ndocs/"}
    assert packed_files(tree(tmp_path, dict.fromkeys(names, "") | rules)) == {
        "main.py",
        "model.pkl",
    }


def test_the_repository_s_gitignore_applies_unless_it_ignores_the_whole_folder(
    tmp_path: Path,
) -> None:
    names = [".git/HEAD", "app/main.py", "app/.env", "dist/main.js"]
    tree(tmp_path, dict.fromkeys(names, "") | {".gitignore": ".env\ndist/"})
    assert packed_files(tmp_path / "app") == {"main.py"}
    assert packed_files(tmp_path / "dist") == {"main.js"}


@pytest.mark.parametrize("target", ["../other", "../app/main.py", "{app}/main.py", "here/../x"])
def test_a_link_that_leaves_the_folder_is_refused(tmp_path: Path, target: str) -> None:
    app = tree(tmp_path / "app", {"main.py": ""})
    (app / "here").symlink_to(".")
    assert packed_files(app) == {"main.py", "here"}
    (app / "link").symlink_to(target.format(app=app))
    with pytest.raises(ConfigError, match=r"app/link is a link to .*\.zlayerignore"):
        pack(app)


def test_a_folder_whose_files_are_all_ignored_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="has no files"):
        pack(tree(tmp_path, {"main.py": "", ".gitignore": "*"}))


@pytest.mark.parametrize("content", ["", "longer"])
def test_a_file_that_changes_before_the_upload_is_named(tmp_path: Path, content: str) -> None:
    packed = pack(tree(tmp_path, {"data": "abc"}))
    (tmp_path / "data").write_text(content)
    with pytest.raises(ConfigError, match="data: changed while it was being read"):
        list(packed.chunks())


def test_a_file_is_found_next_to_the_service_file_and_kept_as_it_is(tmp_path: Path) -> None:
    tree(tmp_path, {"a.whl": "bytes", "deploy/s.yaml": "{name: a, exec: [a], artifact: ../a.whl}"})
    (service,) = read_services(str(tmp_path / "deploy/s.yaml"))
    sent = resolve(service).service.model_dump(mode="json", exclude_unset=True)
    sha256 = hashlib.sha256(b"bytes").hexdigest()
    assert sent["artifact"] == {"sha256": sha256, "size": 5, "name": "a.whl"}


def test_a_missing_path_is_called_missing(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="ap: can't be read: No such file"):
        pack(tmp_path / "ap")


def test_the_size_is_known_before_a_file_is_read(tmp_path: Path) -> None:
    names = ["ä", *("n" * length for length in range(97, 103)), "d" * 99 + "/f", "e" * 100 + "/f"]
    tree(tmp_path, {name: "x" * 511 * index for index, name in enumerate(names)})
    (tmp_path / "link").symlink_to("n" * 102)
    seen: list[Contents] = []
    packed = pack(tmp_path, seen.append)
    assert seen[0].size == packed.size == len(b"".join(packed.chunks()))

    def refuse(contents: Contents) -> None:
        raise ValueError(contents.largest(lambda size: f"{size >> 30}G"))

    for name, size in {"data/raw/a": 300, "data/raw/b": 300, "out/model.bin": 200}.items():
        os.truncate(tree(tmp_path, {name: ""}) / name, size << 30)
    with pytest.raises(ValueError, match=r": data/raw/ \(600G\), out/model.bin \(200G\)$"):
        pack(tmp_path, refuse)


_KEY = "-----BEGIN PRIVATE KEY-----" + "\n" + "A" * 64
_CERTIFICATE = "-----BEGIN CERTIFICATE-----\n"


@pytest.mark.parametrize(
    ("name", "content", "is_suspect"),
    [
        (".env", "A=1", True),
        ("deploy/.env.production", "A=1", True),
        (".ssh/id_ed25519", "x", True),
        (".env", _CERTIFICATE, True),
        ("ada", f"zlat_{'a' * 43}\n", True),
        ("chain.pem", _CERTIFICATE * 1000 + _KEY, True),
        (".docker/config.json", '{"auths": {"r": {"auth": "YTpi"}}}', True),
        (".envrc", "export DB_PASSWORD=hunter2", True),
        (".envrc", "use flake", False),
        (".env", "", False),
        ("tls.pem", _CERTIFICATE + _KEY, True),
        ("project-4711.json", json.dumps({"private_key": _KEY}), True),
        (".npmrc", "//registry.example.com/:_authToken=abc", True),
        (".npmrc", "//registry.example.com/:_authToken=${TOKEN}", False),
        (".env.example", "A=1", False),
        ("ca.pem", _CERTIFICATE, False),
        ("id_rsa.pub", "", False),
        ("credentials.py", "HEAD = '-----BEGIN PRIVATE KEY-----'", False),
    ],
)
def test_a_file_that_looks_like_a_credential_is_refused(
    tmp_path: Path, name: str, content: str, is_suspect: bool
) -> None:
    tree(tmp_path, {name: content})
    if is_suspect:
        with pytest.raises(ConfigError, match=f"credentials: {name}.*`!/{name}`"):
            pack(tmp_path)
        tree(tmp_path, {".zlayerignore": f"!/{name}"})
    assert content.encode() in b"".join(pack(tmp_path).chunks())


@pytest.mark.parametrize(
    ("lines", "is_sent"),
    [("!*.key", True), ("!certs/a.key", True), ("!certs/", False), ("!certs/**", False)],
)
def test_only_a_line_that_names_a_credential_sends_it(
    tmp_path: Path, lines: str, is_sent: bool
) -> None:
    tree(tmp_path, {"certs/a.key": _KEY, ".zlayerignore": lines})
    with contextlib.nullcontext() if is_sent else pytest.raises(ConfigError, match=r"certs/a\.key"):
        assert _KEY.encode() in b"".join(pack(tmp_path).chunks())


def test_a_credential_is_refused_as_a_single_file_and_in_a_mount(tmp_path: Path) -> None:
    tree(tmp_path, {".env": "A=1"})
    for send in (
        lambda: pack(tmp_path / ".env"),
        lambda: pack_mounts({"/app/.env": tmp_path / ".env"}, {}),
        lambda: pack_mounts({"/app": tmp_path}, {}),
    ):
        tree(tmp_path, {".zlayerignore": ""})
        with pytest.raises(ConfigError, match=r"credentials: \.env"):
            send()
        tree(tmp_path, {".zlayerignore": "!.env"})
        send()


def test_too_many_files_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tree(tmp_path, dict.fromkeys(["main", "many/a", "many/b", "many/c", "many/d"], ""))
    monkeypatch.setattr(packing, "_ENTRIES_OF_WORKERS", 5)
    assert "has 6 files; raise services.max_unpacked_files" in pack(tmp_path).warnings[0]
    monkeypatch.setattr(packing, "ENTRIES_MAX", 4)
    with pytest.raises(ConfigError, match="more than 4 files, at least 3 of them in many/"):
        pack(tmp_path)
