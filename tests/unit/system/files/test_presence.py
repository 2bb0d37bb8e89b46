"""An error is never mistaken for an absent file, in the code that keeps users' data."""

import ast
import errno
import os
from pathlib import Path

import pytest

from tests.builds import ROOT
from zlayer_native.cli.verbs.raft import backup_artifacts
from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority_files import has_authority
from zlayer_native.identity.store import IdentityStore
from zlayer_native.node.serving.admin_token import api_tokens
from zlayer_native.replicas.storage import volume_store
from zlayer_native.system.files import presence, private_files

CHECKS = ("exists", "is_dir", "is_file", "is_symlink")
#: The folders of the package that write, move or delete stored data.
KEEPERS = ("node", "replicas", "system", "cli/verbs/raft", "client/admin", "client/inside")
#: These files use `os.path.lexists` on purpose, and say why.
TOLERANT = ("private_files.py", "private_folders.py")


def fail_for(monkeypatch, path, number, *calls):
    """Makes the named functions of `os` fail with this error number, for one path."""

    def failing(call):
        def replacement(given, *args, **options):
            if str(given) == str(path):
                raise OSError(number, os.strerror(number), str(path))
            return call(given, *args, **options)

        return replacement

    for name in calls:
        monkeypatch.setattr(os, name, failing(getattr(os, name)))


def test_the_answers_are_those_of_pathlib(tmp_path):
    (tmp_path / "file").touch()
    for name, target in {"link": "file", "dangling": "absent", "loop": "loop", "up": ".."}.items():
        (tmp_path / name).symlink_to(target)
    for path in (*tmp_path.iterdir(), tmp_path, tmp_path / "file/below", tmp_path / "a\0"):
        for check in CHECKS:
            assert getattr(presence, check)(path) == getattr(path, check)(), (path, check)
        assert presence.lexists(path) == os.path.lexists(path), path


def test_matching_finds_what_glob_does(tmp_path):
    for name in ("a.json", ".b.json", "c.JSON", "d"):
        (tmp_path / name).touch()
    for folder in (tmp_path, tmp_path / "d", tmp_path / "absent"):
        for pattern in ("*", "*.json", ".*", "[cd]"):
            assert sorted(presence.matching(folder, pattern)) == sorted(folder.glob(pattern))


@pytest.mark.parametrize("check", [*CHECKS, "lexists"])
def test_other_errors_are_raised(tmp_path, check):
    with pytest.raises(OSError) as raised:
        getattr(presence, check)(tmp_path / ("a" * 300))
    assert raised.value.errno == errno.ENAMETOOLONG


@pytest.mark.parametrize(
    ("name", "use"),
    [
        ("api-tokens.json", api_tokens),
        ("ca.key", has_authority),
        ("cert.pem", lambda folder: IdentityStore(folder).is_empty()),
    ],
)
def test_keys_that_can_not_be_examined_are_not_replaced(tmp_path, monkeypatch, name, use):
    (tmp_path / name).write_text("precious")
    fail_for(monkeypatch, tmp_path / name, errno.EIO, "stat", "lstat")
    with pytest.raises(IdentityError, match=f"{name}: can't be examined: Input/output error"):
        use(tmp_path)
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {name: "precious"}


@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES])
def test_a_folder_that_can_not_be_listed_is_not_taken_as_empty(tmp_path, monkeypatch, number):
    volumes = volume_store.volumes_folder(tmp_path)
    volumes.mkdir(parents=True)
    fail_for(monkeypatch, volumes, number, "listdir", "scandir")
    with pytest.raises(OSError, match=os.strerror(number)):
        volume_store.slot_folders(tmp_path)
    with pytest.raises(OSError, match=os.strerror(number)):
        backup_artifacts.verified(volumes)


@pytest.mark.timeout(10)
def test_the_search_for_a_parent_ends_in_a_closed_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as patch:
        fail_for(patch, ".", errno.EACCES, "lstat")
        patch.setattr(os, "access", lambda *_, **__: False)
        with pytest.raises(IdentityError, match="can't be made: Permission denied"):
            private_files.check_usable_dir(Path("data"))


def hides_errors(call, file):
    name = call.func.attr
    # By convention `entry` is an `os.DirEntry`, whose methods do raise.
    owner = ast.unparse(call.func.value)
    is_of_pathlib = name in CHECKS and not (call.args or call.keywords) and owner != "entry"
    return is_of_pathlib or ((owner, name) == ("os.path", "lexists") and file.name not in TOLERANT)


def test_code_that_keeps_data_does_not_use_checks_that_hide_errors():
    package = ROOT / "python/zlayer_native"
    calls = [
        f"{file.relative_to(package)}:{node.lineno}"
        for folder in KEEPERS
        for file in (package / folder).rglob("*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and hides_errors(node, file)
    ]
    assert not calls, "use zlayer_native.system.files.presence"
