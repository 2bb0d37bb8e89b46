"""What tests can do with a booted Debian machine, in QEMU or under systemd-nspawn."""

import abc
import contextlib
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

#: Ends a process with the thread that started it, however that ends.
WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")


class Machine(abc.ABC):
    """One machine, whose disk keeps its changes until the test ends."""

    name: str
    address: str
    #: Has its logs.
    folder: Path
    #: Seconds for any one thing to happen, and between two checks for it.
    patience: float
    poll_interval: float

    @abc.abstractmethod
    def command(self, script: str) -> list[str]:
        """Returns the host's command that runs a shell script on the machine, as root."""

    @abc.abstractmethod
    def loopback(self, port: int) -> contextlib.AbstractContextManager[int]:
        """In the block, this thread reaches a port of the machine's 127.0.0.1 at the yielded one.

        Raises:
            ConnectionError: the machine is off.
        """

    @abc.abstractmethod
    def cut_power(self) -> None:
        """Ends the machine at once. The others are told nothing."""

    def run(self, script: str, given: bytes = b"") -> subprocess.CompletedProcess[str]:
        """Runs a shell script as root, and keeps it in `commands.log`."""
        began = time.monotonic()
        command = self.command(script)
        done = subprocess.run(command, input=given, capture_output=True, timeout=self.patience)
        out, err = (stream.decode(errors="replace") for stream in (done.stdout, done.stderr))
        with (self.folder / "commands.log").open("a") as log:
            ending = f"[exit {done.returncode} after {time.monotonic() - began:.0f} s]"
            print(f"# {script}\n{out}{err}{ending}", file=log)
        return subprocess.CompletedProcess(script, done.returncode, out, err)

    def sh(self, script: str, given: bytes = b"") -> str:
        """Returns the output of a script that succeeds."""
        done = self.run(script, given)
        assert done.returncode == 0, f"{self.name}: {script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def write(self, path: str, content: str | bytes) -> None:
        given = content.encode() if isinstance(content, str) else content
        self.sh(f"mkdir -p {Path(path).parent}; cat > {path}", given)

    def until[T](self, check: Callable[[], T], what: Callable[[], object]) -> T:
        """Polls until `check` is true, at a pace that suits this machine."""
        deadline = time.monotonic() + self.patience
        while not (value := check()):
            assert time.monotonic() < deadline, f"not within {self.patience} s: {what()}"
            time.sleep(self.poll_interval)
        return value

    def _console(self) -> str:
        return (self.folder / "console.log").read_text(errors="replace")[-3000:]

    def _keep_journal(self) -> None:
        journal = self.command("journalctl --no-pager -o short-monotonic")
        with (self.folder / "journal.log").open("wb") as log:
            subprocess.run(journal, stdin=subprocess.DEVNULL, stdout=log, timeout=self.patience)
