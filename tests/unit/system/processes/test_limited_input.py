"""Input that is endless or huge is refused without being read to its end."""

import subprocess
from pathlib import Path

import pytest

from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.verbs import debug_bundle
from zlayer_native.client.http.client import tls_context
from zlayer_native.errors import ConfigError
from zlayer_native.node.serving.http.tls_files import tls_context as server_context

ENDLESS = Path("/dev/zero")


@pytest.fixture
def huge(tmp_path: Path) -> Path:
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(1 << 40)
    return tmp_path / "huge"


def test_a_value_has_a_limit_by_every_way_in(zlayerd: Zlayerd, huge: Path) -> None:
    for source in ([], ["-"], ["-f", "-"], ["-f", huge], ["-f", ENDLESS]):
        done = zlayerd("kv", "put", "key", *source, stdin="x" * 524_289, code=1)
        assert "larger than the limit of 524,288 bytes" in done.err


def test_another_kind_of_file_is_refused_as_a_backup(alone: Zlayerd, huge: Path) -> None:
    for file in (huge, ENDLESS):
        assert "not a backup" in alone("raft", "snapshot", "inspect", file, code=1).err


def test_certificates_and_keys_have_a_limit(huge: Path) -> None:
    for file in (huge, ENDLESS):
        with pytest.raises(ConfigError, match=r"--ca .*larger than the limit"):
            tls_context(file)
        with pytest.raises(ConfigError, match=r"cert_file .*larger than the limit"):
            server_context(file, file)


def test_the_file_of_contexts_has_a_limit(alone: Zlayerd, huge: Path, tmp_path: Path) -> None:
    folder = tmp_path / "config" / "zlayerd"
    folder.mkdir(parents=True)
    huge.rename(folder / "contexts.json")
    assert "larger than the limit" in alone("context", "ls", code=1).err


def test_a_bundle_takes_whole_lines_from_the_end_of_a_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(debug_bundle, "_LOG_BYTES_MAX", 10)
    monkeypatch.setattr(debug_bundle, "_STREAM_BYTES_MAX", 1000)
    bundle = debug_bundle.Bundle()
    with subprocess.Popen(["seq", "100", "199"], stdout=subprocess.PIPE) as writer:
        bundle.add_log(f"/dev/fd/{writer.stdout.fileno()}")
    bundle.add_log(str(ENDLESS))
    assert list(bundle.files.values()) == ["198\n199\n"]
    assert "larger than the limit" in bundle.problems["logs/dev-zero"]
