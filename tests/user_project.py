"""A user's project with one file of tests, no conftest, and a temporary folder of its own."""

import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Self

import psutil

from zlayer_native.system.processes.child_process import LoggedProcess


class UserProject:
    """Runs pytest with our plugin and the named ones, each found by its entry point."""

    def __init__(self, root: Path, tests: str = "", *, plugins: Sequence[str] = ()) -> None:
        self.root = root
        (root / "test_mine.py").write_text(tests)
        self._plugins = [f"-p{name}" for name in ("zlayer", *plugins)]
        # Not below `root`: the path of a Unix socket is short.
        self.temporary = Path(tempfile.mkdtemp(prefix="user-"))
        self._started: list[LoggedProcess] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._started:
            process.kill()
        shutil.rmtree(self.temporary, ignore_errors=True)

    def start(self, *args: str) -> LoggedProcess:
        env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        env |= {"TMPDIR": str(self.temporary), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = ["env", "-C", str(self.root), sys.executable, "-m", "pytest", *self._plugins]
        command += ["-q", "-Werror", "--strict-markers", f"--basetemp={self.root / 'tmp'}", *args]
        log = self.root / f"pytest-{len(self._started)}.log"
        self._started.append(LoggedProcess(command, log, env))
        return self._started[-1]

    def run(self, *args: str, code: int) -> str:
        """Returns the output of a run that ends with this exit code."""
        process = self.start(*args)
        assert process.popen.wait() == code, process.text()
        return process.text()

    def leftovers(self) -> list[str]:
        """Returns the files in the temporary folder, and the processes that use it."""
        found = [str(path) for path in self.temporary.iterdir()]
        for process in psutil.process_iter():
            with contextlib.suppress(psutil.Error):
                words = [*process.cmdline(), *process.environ().values()]
                if any(str(self.temporary) in word for word in words):
                    found.append(" ".join(process.cmdline()))
        return found
