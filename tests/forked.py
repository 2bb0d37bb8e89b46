"""Runs a `zlayerd` command in a fork of a process that has done the imports already.

Imports take most of a command's time. A test of imports, signals, terminals or standard input
starts a real process instead.
"""

import atexit
import contextlib
import gc
import importlib
import json
import os
import pkgutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

#: Variables that an interpreter reads at its start, by their beginnings.
_READ_AT_START = ("LANG", "LC_", "LD_", "PYTHON", "TZ")

#: Processor time of the commands so far. They are not this process's children.
cpu_seconds = 0.0

#: Parents that wait for a command, by the variables that they were started with.
_idle: dict[tuple[tuple[str, str], ...], list[subprocess.Popen[str]]] = {}
os.register_at_fork(after_in_child=_idle.clear)


def zlayerd(
    args: Sequence[str], env: Mapping[str, str], timeout: float
) -> subprocess.CompletedProcess[str]:
    """As `subprocess.run` with no input, and both outputs captured as text."""
    global cpu_seconds
    at_start = tuple(sorted(item for item in env.items() if item[0].startswith(_READ_AT_START)))
    idle = _idle.setdefault(at_start, [])
    try:
        parent = idle.pop()
    except IndexError:
        parent = _start_parent(dict(at_start))
    with tempfile.NamedTemporaryFile("r") as out, tempfile.NamedTemporaryFile("r") as err:
        request = [args, dict(env), Path.cwd(), timeout, out.name, err.name]
        try:
            print(json.dumps(request, default=os.fspath), file=parent.stdin, flush=True)
            code, seconds = json.loads(parent.stdout.readline())
        except BaseException:
            _end(parent)
            raise
        idle.append(parent)
        cpu_seconds += seconds
        if code == -signal.SIGALRM:
            raise subprocess.TimeoutExpired(["zlayerd", *args], timeout, out.read(), err.read())
        return subprocess.CompletedProcess(["zlayerd", *args], code, out.read(), err.read())


def _start_parent(env: dict[str, str]) -> subprocess.Popen[str]:
    command, pipe = [sys.executable, "-P", __file__], subprocess.PIPE
    parent = subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, text=True, process_group=0)
    atexit.register(_end, parent)
    return parent


def _end(parent: subprocess.Popen[str]) -> None:
    if parent.poll() is None:
        with contextlib.suppress(BrokenPipeError), parent:
            os.killpg(parent.pid, signal.SIGKILL)


def _serve() -> None:
    """Forks for each line of standard input. Returns only in a fork, set up for its command."""
    for line in sys.stdin:
        args, env, folder, timeout, out, err = json.loads(line)
        if (pid := os.fork()) == 0:
            for number, path in enumerate((os.devnull, out, err)):
                with open(path, "ab" if number else "rb") as file:  # noqa: PTH123
                    os.dup2(file.fileno(), number)
            os.chdir(folder)
            os.environ.clear()
            os.environ.update(env)
            sys.argv = ["zlayerd", *args]
            signal.setitimer(signal.ITIMER_REAL, timeout)
            return
        _, status, usage = os.wait4(pid, 0)
        answer = [os.waitstatus_to_exitcode(status), usage.ru_utime + usage.ru_stime]
        print(json.dumps(answer), flush=True)
    sys.exit()


def _main() -> None:
    # Taken first: importing the module `cli.main` puts that in its place.
    main = importlib.import_module("zlayer_native.cli").main
    importlib.import_module("zlayer_native.cli.run")
    importlib.import_module("zlayer_native.cli.direct")
    for name in ("model", "client.apply", "client.following", "client.http", "cli.output"):
        package = importlib.import_module(f"zlayer_native.{name}")
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    gc.freeze()
    _serve()
    main()


if __name__ == "__main__":
    _main()
