"""The temporary cluster of `dev` and `bench`: what a killed one leaves behind."""

import fcntl
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from zlayer_native.errors import CoreError
from zlayer_native.node.temporary import reserved_ports
from zlayer_native.node.temporary.leftovers import remove_leftovers


def _folder(temporary: Path, name: str, owner: str) -> Path:
    folder = temporary / name
    folder.mkdir()
    (folder / "ca.key").write_text("secret")
    (folder / "owner.pid").write_text(owner)
    return folder


def test_the_folder_of_a_killed_process_is_removed(tmp_path: Path) -> None:
    ended = subprocess.Popen([sys.executable, "-c", ""])
    ended.wait()
    left = _folder(tmp_path, "zlayer-a", str(ended.pid))
    kept = [
        _folder(tmp_path, "zlayer-b", str(os.getpid())),
        _folder(tmp_path, "zlayer-c", "no number"),
        _folder(tmp_path, "other-d", str(ended.pid)),
    ]
    remove_leftovers(tmp_path)
    assert not left.exists()
    assert all((folder / "ca.key").exists() for folder in kept)


def test_the_folder_of_a_process_in_another_pid_namespace_is_kept(tmp_path: Path) -> None:
    ended = subprocess.Popen([sys.executable, "-c", ""])
    ended.wait()
    folder = _folder(tmp_path, "zlayer-a", str(ended.pid))
    with (folder / "owner.pid").open() as owner:
        fcntl.flock(owner, fcntl.LOCK_EX)
        remove_leftovers(tmp_path)
    assert (folder / "ca.key").exists()


def test_a_udp_port_that_is_bound_is_not_given_to_a_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as holder:
        holder.bind(("127.0.0.1", 0))
        port = holder.getsockname()[1]
        monkeypatch.setattr(reserved_ports, "_PORTS", range(port, port + 1))
        with pytest.raises(CoreError, match="no UDP port"):
            reserved_ports.ReservedPorts().udp_port()
