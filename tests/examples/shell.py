"""A shell that runs the commands of a page, in a folder and on ports of its own."""

import contextlib
import itertools
import os
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Self

import psutil

from tests.examples.blocks import Command
from tests.harness import Cluster, end_guards, eventually
from tests.ports import free_port

_ADDRESS = re.compile(r"127\.0\.0\.1:(36\d\d)\b")
_STARTS_SERVER = re.compile(r"^zlayerd server [^#]*&\s*(#.*)?$")
#: What a shell says of a job that was killed.
_NOTICE = re.compile(r"^bash: line \d+: +\d+ Killed.*\n", re.MULTILINE)
#: Seconds that a state has to come about in, on a busy machine.
_WITHIN = 60.0


class Differs(AssertionError):
    """A command did not do what the page says."""

    def __init__(self, command: Command, code: int, printed: str) -> None:
        super().__init__(
            f"$ {command.text}{printed}(code {code}); the page has:\n{command.printed}"
        )
        self.printed = printed


class Shell:
    """A shell whose daemons end with it.

    Args:
        root: an empty folder.
        cluster: the one that commands ask; without it a page starts its own.
        variables: more of the environment.
    """

    def __init__(self, root: Path, cluster: Cluster | None = None, **variables: str) -> None:
        self.folder = root / "work"
        self.folder.mkdir()
        self._root = root
        self._outputs = (root / f"{number}.out" for number in itertools.count())
        #: Ports here for those that pages name.
        self._ports: dict[int, int] = {}
        # Replicas' ports are above those of `free_port`, and below those of outgoing connections.
        env = {**os.environ, "NO_COLOR": "1", "ZLAYER_SERVICES__PORTS": "32000-32099"}
        env |= {"ZLAYER_NAME": "host-1", "XDG_CONFIG_HOME": str(root / "config"), **variables}
        if cluster is not None:
            self._ports = {3669: cluster.http_port, 3670: cluster.worker_port}
            env["ZLAYER_TOKEN_FILE"] = str(cluster.data / "admin.token")
        env["ZLAYER_ADDR"] = self._here("http://127.0.0.1:3669")
        (root / "bin").mkdir()
        for name, options in (("zlayerd", "-m zlayer_native.cli"), ("python", "")):
            program = root / "bin" / name
            program.write_text(f'#!/bin/sh\nexec {sys.executable} {options} "$@"\n')
            program.chmod(0o700)
        env["PATH"] = f"{program.parent}{os.pathsep}{env['PATH']}"
        self._bash = subprocess.Popen(
            ["bash", "--norc", "--noprofile"],
            cwd=self.folder,
            env=env,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in psutil.Process(self._bash.pid).children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        self._bash.kill()
        self._bash.communicate()
        end_guards(self._root)

    def run(self, command: Command) -> str:
        """Runs a command; returns what it printed.

        One whose output the page shows has to print that, any other has to end with code 0. One
        that only reads is repeated until it does. `cat FILE` shows what a reader has written into a
        file: it is made first.

        Raises:
            Differs: it did something else.
        """
        words = command.text.split()
        if words[0] == "cat" and len(words) == 2:
            current = Path(psutil.Process(self._bash.pid).cwd())
            (current / words[1]).write_text(self._here(command.printed))
        end = time.monotonic() + _WITHIN
        while True:
            code, printed = self._type(command.text.strip())
            if command.prints(printed) if command.printed else code == 0:
                return printed
            if not command.reads or time.monotonic() > end:
                raise Differs(command, code, printed)

    def _type(self, text: str) -> tuple[int, str]:
        output = next(self._outputs)
        assert self._bash.stdin is not None
        assert self._bash.stdout is not None
        self._bash.stdin.write(f"{{ {self._here(text)}\n}} >{output} 2>&1 </dev/null; echo $?\n")
        self._bash.stdin.flush()
        code = int(self._bash.stdout.readline())
        if _STARTS_SERVER.search(text):
            eventually(lambda: "is up" in output.read_text(), within=_WITHIN, what=f"{text}: is up")
        printed = _NOTICE.sub("", output.read_text())
        for named, port in self._ports.items():
            printed = printed.replace(f"127.0.0.1:{port}", f"127.0.0.1:{named}")
        return code, printed

    def _here(self, text: str) -> str:
        """Puts free ports in place of those that are named, or implied: others may have these."""
        if "zlayerd server" in text and "--http" not in text:
            addresses = "--http 127.0.0.1:3669 --workers 127.0.0.1:3670 --raft 127.0.0.1:3671"
            text = text.replace("zlayerd server", f"zlayerd server {addresses}")
        return _ADDRESS.sub(lambda found: f"127.0.0.1:{self._port(int(found[1]))}", text)

    def _port(self, named: int) -> int:
        if named not in self._ports:
            self._ports[named] = free_port()
        return self._ports[named]
