"""Runs a worker as a process, with the test as its service manager."""

import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

WITHIN = 60


class Daemon:
    """A worker process whose service manager is the test."""

    def __init__(
        self,
        root: Path,
        address: str,
        token: str | None,
        *args: str,
        stdin: str | None = None,
        python: Sequence[str] = (),
    ) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(name := f"\0zlayer-{root}")
        self._socket.settimeout(WITHIN)
        command = [sys.executable, *python, "-m", "zlayer_native.cli", "worker"]
        command += ["--server", address]
        command += ["--data-dir", str(root / "w1"), "--name", "w1", *args]
        if token is not None:
            (root / "token").write_text(token + "\n")
            command += ["--token-file", str(root / "token")]
        self.process = subprocess.Popen(
            command,
            env={"NOTIFY_SOCKET": name.replace("\0", "@"), "PATH": "/usr/bin:/bin"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert self.process.stdin is not None
        if stdin is not None:
            self.process.stdin.write(stdin)
        self.process.stdin.close()
        self.process.stdin = None

    def told(self, start: str) -> str:
        """Waits until systemd is told something that begins so; returns it."""
        while not (text := self._socket.recv(8192).decode()).startswith(start):
            assert self.process.poll() is None
        return text

    def ready(self) -> None:
        """Waits until it is connected."""
        while ", connected to " not in self.told("READY=1"):
            pass

    def end(self) -> tuple[int, str]:
        """Waits for its end; returns exit code and output."""
        output, _ = self.process.communicate(timeout=WITHIN)
        return self.process.returncode, output

    def close(self) -> None:
        self._socket.close()
        with self.process as process:
            process.kill()
