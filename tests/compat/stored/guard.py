"""What a guard stores: the logs of its replicas, and the state that it leaves to its successor."""

import contextlib
import json
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.harness import end_guards, eventually
from tests.patience import LONG_PATIENCE

STATE = "upgrade-state.json"
OUTPUT = b"one\ntwo\n"
REPLICA = {"replica": "web.0", "fence": 7}
_SPEC = {
    **REPLICA,
    "argv": ["sh", "-c", "echo one; echo two; exec sleep 600"],
    "env": {"MODE": "live"},
    "health": {"probe": {"kind": "exec", "argv": ["true"]}},
}

#: A lane whose first task has succeeded, and whose second one runs.
_LANE = {
    **REPLICA,
    "argv": ["sh", "-c", "[ \0index\0 = 0 ] || { echo one; echo two; exec sleep 600; }"],
    "tasks": {"run": 1, "timeout_ms": None, "return_after_ms": None, "gang": False},
}
_HANDED = {
    "ranges": [{"seq": 0, "first": 0, "count": 2, "attempt": 1}],
    "next_seq": 2,
    "recall_below": 0,
}

#: Stands in for the next version: it keeps the state that it is handed, and resumes the same one.
_SUCCESSOR = """#!/bin/sh
[ "$1" = resume ] && cat "/proc/self/fd/$2" >"{state}"
exec "{program}" "$@"
"""

#: Becomes a guard by a stored state, with new descriptors and a new process for the stored ones.
_PREDECESSOR = """
import json, os, socket, subprocess, sys

program, folder = sys.argv[1:]
state = json.load(open(f"{folder}/upgrade-state.json"))
listener = socket.socket(socket.AF_UNIX)
listener.bind(f"{folder}/guard.sock")
listener.listen()
listener.setblocking(False)
asker, answers = socket.socketpair()
asker.setblocking(False)
pipe = subprocess.PIPE
child = subprocess.Popen(["cat"], stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True)

def kept(file):
    os.set_inheritable(file.fileno(), True)
    return file.fileno()

lock = open(f"{folder}/guard.lock", "w")
state["settings"]["dir"] = folder
state.update(lock=kept(lock), listener=kept(listener))
(connection,), (replica,) = state["connections"], state["replicas"]
connection["fd"] = kept(asker)
replica.update(stdout=kept(child.stdout), stderr=kept(child.stderr), session=child.pid)
if replica.get("start_report"):  # The end of this pipe says that the program has started.
    report, unused = os.pipe2(os.O_NONBLOCK)
    os.close(unused)
    replica["start_report"] = report
replica["replica"]["phase"]["pid"] = child.pid
kept(answers), kept(child.stdin)  # The replica ends with the guard, which holds its input.
import ctypes  # Some builds of Python lack os.memfd_create.
memory = ctypes.CDLL(None).memfd_create(b"state", 0)
os.write(memory, json.dumps(state).encode())
os.lseek(memory, 0, 0)
print(child.pid, flush=True)
os.execv(program, [program, "resume", str(memory)])
"""


@contextlib.contextmanager
def connect(folder: Path) -> Iterator[Callable[..., tuple[Any, bytes]]]:
    """Yields a function that sends a request, and returns the answer and the bytes after it."""
    with socket.socket(socket.AF_UNIX) as link, link.makefile("rb") as answers:
        link.settimeout(LONG_PATIENCE)
        link.connect(str(folder / "guard.sock"))

        def ask(verb: str, **fields: Any) -> tuple[Any, bytes]:
            request = json.dumps({"id": 1, "do": verb, **fields}).encode()
            link.sendall(struct.pack(">II", len(request) + 4, len(request)) + request)
            length, json_length = struct.unpack(">II", answers.read(8))
            rest = answers.read(length - 4)
            answer = json.loads(rest[:json_length])
            assert "ok" in answer, answer
            return answer["ok"], rest[json_length:]

        ask("hello", min_version=1, max_version=1)
        yield ask


def write(program: Path, to: Path, scratch: Path, *, is_lane: bool = False) -> None:
    """Runs a replica under a guard, upgrades the guard, and keeps what it wrote."""
    to.mkdir(mode=0o700)
    successor = scratch / "successor"
    successor.write_text(_SUCCESSOR.format(state=to / STATE, program=program))
    successor.chmod(0o700)
    folder = scratch / "guard"
    subprocess.run([program, "start", "--dir", folder, "--cgroup", "none"], check=True)
    try:
        with connect(folder) as ask:
            ask("start", spec=_LANE if is_lane else _SPEC)
            if is_lane:
                ask("tasks", **REPLICA, handed=_HANDED)
            eventually(
                lambda: OUTPUT in ask("logs", **REPLICA)[1], within=LONG_PATIENCE, what="the output"
            )
            ask("upgrade", path=str(successor))
            for kept in ("logs", "lanes") if is_lane else ("logs",):
                shutil.copytree(folder / kept, to / kept)
            ask("shutdown", timeout_ms=0)
    finally:
        end_guards(scratch)


@contextlib.contextmanager
def resumed(program: Path, stored: Path) -> Iterator[tuple[Path, int]]:
    """Has a guard go on from a stored state; yields its folder and the pid of its replica."""
    with tempfile.TemporaryDirectory() as short:  # The path of a socket has 107 bytes at most.
        folder = shutil.copytree(stored, Path(short, "guard"))
        command = [sys.executable, "-I", "-c", _PREDECESSOR, program, folder]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                yield folder, int(process.stdout.readline())
            finally:
                process.kill()
