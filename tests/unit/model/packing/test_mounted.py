"""What `mounts` ships."""

import tarfile
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from zlayer_native import ConfigError, Service
from zlayer_native.model.documents.local_files import resolve
from zlayer_native.model.services.spec import normalized, to_spec


def write(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("text")


def shipped(**keys: Any) -> tuple[Service, dict[str, int]]:
    service, upload = resolve(Service(name="web", image="app", **keys))
    with tarfile.open(fileobj=BytesIO(b"".join(upload.chunks()))) as tar:
        return service, {member.name: member.mode for member in tar}


def test_the_artifact_has_what_the_container_sees_and_nothing_else(tmp_path: Path):
    write(tmp_path, "run", "unrelated", "app/local.conf", "app/big", "app/modules/left-pad")
    (tmp_path / "run").chmod(0o700)
    (tmp_path / "app/.gitignore").write_text("local.conf\n")
    (tmp_path / "app/.zlayerignore").write_text("big\n.*\n")
    service, modes = shipped(
        mounts={"/app": tmp_path / "app", "/app/bin/run": tmp_path / "run"},
        volumes={"modules": {"at": "/app/modules"}},
    )
    assert modes == {
        **dict.fromkeys(("app", "app/bin", "app/modules", "run"), 0o755),
        **dict.fromkeys(("app/bin/run", "app/local.conf"), 0o644),
    }
    assert to_spec(service)["mounts"] == {"/app": {"path": "app"}, "/app/bin/run": {"path": "run"}}


def test_a_moved_checkout_and_an_exported_declaration_give_the_same_version(tmp_path: Path):
    specs = []
    for name in ("first", "second"):
        write(tmp_path / name, "conf")
        mounts = {"/app": {"path": tmp_path / name, "writable": True}}
        service, _ = shipped(mounts=mounts, files={"a": {"text": "a", "mode": "555"}})
        specs += [to_spec(service), to_spec(Service(**normalized(service)))]
    assert specs == [specs[0]] * 4
    assert specs[0]["files_mode"] == {"a": 0o555}


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"mounts": ["./a:/a"]}, "local paths by their paths in the container"),
        ({"mounts": {"a": "a"}}, "begins with /"),
        ({"mounts": {"/": "a"}}, "another path in the container"),
        ({"mounts": {"/a": "a"}, "volumes": {"v": {"at": "/a"}}}, "another path in the container"),
        ({"mounts": {"/a": "a"}, "artifact": "."}, "become the artifact"),
        ({"mounts": {"/a": "no-such-file"}}, "no-such-file: can't be read"),
        ({"files": {"a": {"text": "a", "mode": "4755"}}}, "octal digits"),
    ],
)
def test_a_bad_mount_is_refused(keys: Any, message: str):
    with pytest.raises(ConfigError, match=message):
        shipped(**keys)
