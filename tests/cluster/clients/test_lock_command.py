"""`zlayerd lock` with real programs: every way in which its holder can end, stop or hang.

The witness is flock(1): a file's lock is free only when every process that inherited it is gone.
"""

import contextlib
import fcntl
import os
import pty
import select
import shlex
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.harness import ZLAYERD, Cluster, cluster, eventually
from tests.patience import PATIENCE

#: Writes each signal that it gets into `NAME.signals`, and ends when the file `finish` is there.
PROGRAM = """
import os, signal, sys, time
def note(number, frame):
    with open(sys.argv[1] + ".signals", "a") as file:
        print(signal.Signals(number).name, file=file)
for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
    signal.signal(number, note)
open(sys.argv[1] + ".ready", "w").close()
while not os.path.exists("finish"):
    time.sleep(0.02)
"""
RUN = f"{shlex.quote(sys.executable)} -IS program.py"
#: A start script with a pipeline, and a daemon that has left its session and its parent.
TREE = f"(setsid {RUN} daemon &); {RUN} child | cat; true"
#: For tests that wait for a lock's end. A request has a third of it, and a renewal may be a quarter
#: of it late.
SHORT_TTL = ("--ttl", "15s")


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("lock")) as found:
        yield found


class Job:
    """A script under `zlayerd lock`, in a folder and a process group of its own."""

    def __init__(self, running: Cluster, folder: Path) -> None:
        self.running, self.folder, self.name = running, folder, folder.name
        self.env = {
            **os.environ,
            "ZLAYER_ADDR": running.url,
            "ZLAYER_TOKEN_FILE": str(running.data / "admin.token"),
        }
        self.started: list[subprocess.Popen[bytes]] = []
        (folder / "program.py").write_text(PROGRAM)

    def start(self, script: str, *options: str, ready=("daemon", "child")):
        command = ["bash", "-c", f"exec 9>witness; flock 9; {script}"]
        with (self.folder / "log").open("wb") as log:
            holder = subprocess.Popen(
                [*ZLAYERD, "lock", self.name, *options, "--", *command],
                cwd=self.folder,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stderr=log,
                process_group=0,
            )
        self.started.append(holder)
        self.wait_for(lambda: all(self.has(f"{name}.ready") for name in ready))
        return holder

    def wait_for(self, check) -> None:
        eventually(check, within=PATIENCE, what=lambda: f"the job, which said: {self.text('log')}")

    def has(self, name: str) -> bool:
        return (self.folder / name).exists()

    def text(self, name: str) -> str:
        return (self.folder / name).read_text() if self.has(name) else ""

    def signals(self, name: str) -> list[str]:
        return self.text(f"{name}.signals").split()

    def finish(self) -> None:
        (self.folder / "finish").touch()

    def is_held(self) -> bool:
        return any(item["name"] == self.name for item in self.running.get("/api/v1/locks")["items"])

    def runs(self) -> bool:
        with (self.folder / "witness").open() as witness:
            try:
                fcntl.flock(witness, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def ends_before_its_lock(self) -> None:
        self.wait_for(lambda: not self.is_held())
        assert not self.runs()


@pytest.fixture
def job(running: Cluster, tmp_path: Path) -> Iterator[Job]:
    made = Job(running, tmp_path)
    yield made
    made.finish()
    for holder in made.started:
        holder.kill()
        holder.wait()


@pytest.mark.parametrize(
    ("words", "printed", "is_warned"),
    [
        ("echo a --ttl 20s", "a", True),
        ("--ttl 20s echo a", "a", False),
        ("-- echo --ttl", "--ttl", False),
        ("echo -- --ttl", "--ttl", False),
    ],
)
def test_options_that_the_command_does_not_get_are_pointed_out(running, words, printed, is_warned):
    done = running.cli_result("lock", "options", *words.split())
    assert (done.returncode, done.stdout.strip()) == (0, printed), done.stderr
    assert ("options after echo were taken" in done.stderr) is is_warned


@pytest.mark.parametrize(
    ("kill", "number"),
    [
        (os.kill, signal.SIGKILL),
        (os.killpg, signal.SIGSTOP),
        pytest.param(os.kill, signal.SIGSTOP, marks=pytest.mark.slow),
        pytest.param(os.kill, signal.SIGXCPU, marks=pytest.mark.slow),
        pytest.param(os.killpg, signal.SIGKILL, marks=pytest.mark.slow),
    ],
)
@pytest.mark.timing
def test_the_command_ends_before_a_dead_or_suspended_holders_lock_expires(job, kill, number):
    holder = job.start(TREE, *SHORT_TTL)
    kill(holder.pid, number)
    job.ends_before_its_lock()
    assert job.signals("daemon") == ["SIGTERM"]
    if number == signal.SIGSTOP:
        holder.send_signal(signal.SIGCONT)
        assert holder.wait(30) == 3
        assert "is lost: it was not renewed in time" in job.text("log")


@pytest.mark.slow
def test_the_command_is_stopped_when_the_server_hangs(job):
    holder = job.start(TREE, "--ttl", "4s")
    job.running.server.signal(signal.SIGSTOP)
    try:
        assert holder.wait(30) == 3
    finally:
        job.running.server.signal(signal.SIGCONT)
    assert not job.runs()
    assert job.signals("child") == job.signals("daemon") == ["SIGTERM"]


@pytest.mark.slow
def test_the_lock_is_renewed_at_the_next_server_when_one_hangs(job):
    hangs = threading.Event()

    def forward(listener: socket.socket) -> None:
        peers: dict[socket.socket, socket.socket] = {}
        while not hangs.is_set():
            for ready in select.select([listener, *peers], [], [], 0.05)[0]:
                if ready is listener:
                    near = listener.accept()[0]
                    far = socket.create_connection(("127.0.0.1", job.running.http_port))
                    peers |= {near: sockets.enter_context(far), far: sockets.enter_context(near)}
                elif data := ready.recv(65536):
                    peers[ready].sendall(data)
                else:
                    del peers[ready]

    with contextlib.ExitStack() as sockets:
        listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0)))
        proxy = threading.Thread(target=forward, args=(listener,))
        proxy.start()
        try:
            job.env["ZLAYER_ADDR"] = (
                f"http://127.0.0.1:{listener.getsockname()[1]},{job.running.url}"
            )
            holder = job.start("touch main.ready; sleep 10", "--ttl", "10s", ready=["main"])
        finally:
            hangs.set()
            proxy.join()
        assert holder.wait(60) == 0, job.text("log")


@pytest.mark.parametrize(
    ("kill", "number"),
    [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGHUP)],
)
def test_a_stop_signal_reaches_each_process_once_and_the_lock_is_held_until_all_exit(
    job, kill, number
):
    holder = job.start(TREE)
    kill(holder.pid, number)
    job.wait_for(lambda: job.signals("child") and job.signals("daemon"))
    assert job.is_held()
    job.finish()
    assert holder.wait(30) == 128 + number
    assert job.signals("child") == job.signals("daemon") == [number.name]
    assert not job.is_held()


def test_the_main_process_is_signalled_first_and_all_are_killed_at_the_timeout(job):
    script = f"{RUN} child & exec {RUN} main"
    holder = job.start(script, "--stop-timeout", "5s", ready=["main", "child"])
    holder.send_signal(signal.SIGHUP)
    job.wait_for(lambda: job.signals("main"))
    holder.terminate()
    assert holder.wait(30) == 128 + signal.SIGKILL
    assert (job.signals("main"), job.signals("child")) == (["SIGHUP", "SIGTERM"], [])
    assert "did not stop within 5 s" in job.text("log")
    assert not job.runs()


@pytest.mark.slow
def test_a_program_behind_a_script_stops_its_own_children(job):
    script = f"({RUN} child & exec {RUN} master); true"
    holder = job.start(script, "--stop-timeout", "2s", ready=["master", "child"])
    holder.terminate()
    holder.wait(30)
    assert (job.signals("master"), job.signals("child")) == (["SIGTERM"], [])
    assert not job.runs()


def test_a_daemon_keeps_the_lock_until_it_is_stopped(job):
    holder = job.start(f"setsid {RUN} daemon &", ready=["daemon"])
    job.wait_for(lambda: "is held until" in job.text("log"))
    assert job.is_held()
    os.killpg(holder.pid, signal.SIGINT)
    job.wait_for(lambda: job.signals("daemon") == ["SIGINT"])
    job.finish()
    assert holder.wait(30) == 0


def test_leftover_processes_of_a_failed_command_are_stopped(job):
    script = "setsid sleep 600 & touch main.ready; exit 7"
    assert job.start(script, ready=["main"]).wait(30) == 7
    assert not job.runs()


@pytest.mark.parametrize(
    "killed",
    [
        ("relay", "supervisor"),
        pytest.param(("relay",), marks=pytest.mark.slow),
        pytest.param(("supervisor",), marks=pytest.mark.slow),
        pytest.param(("holder", "supervisor"), marks=pytest.mark.slow),
    ],
    ids="+".join,
)
def test_the_command_ends_with_its_guard(job, killed):
    holder = psutil.Process(job.start(TREE, *SHORT_TTL, "--stop-timeout", "1s").pid)
    (relay,) = holder.children()
    (supervisor,) = relay.children()
    for name in killed:
        {"holder": holder, "relay": relay, "supervisor": supervisor}[name].kill()
    job.ends_before_its_lock()


def test_the_command_inherits_its_callers_environment_descriptors_and_limits(job):
    show = (
        "cat; cat <&7; ulimit -a; umask; pwd; env | sort | grep -v '^_=\\|ZLAYER_FENCE';"
        " ls /proc/self/fd; grep -oP 'Sig[BI].*\\K.{7}$' /proc/self/status;"
        ' printf %s "$0" | od -c'
    )
    caller = "trap '' HUP INT; ulimit -Sn 99; umask 027; exec 7<<<seven; echo input | \"$@\""
    env = {name: value for name, value in job.env.items() if not name.startswith(("LC_", "LANG"))}

    def shown(*wrapper: str) -> str:
        command = ["bash", "-c", caller, "-", *wrapper, "bash", "-c", show, b"\xff"]
        return subprocess.check_output(command, env=env, text=True, timeout=60)

    direct = shown("env")
    assert direct.startswith("input\nseven\n")
    assert shown(*ZLAYERD, "lock", job.name, "--") == direct


def test_the_command_has_the_terminal_and_job_control(job):
    ask = f"read x </dev/tty; echo $x >got; exec {RUN} main"
    line = shlex.join([*ZLAYERD, "lock", job.name, "--", "sh", "-c", f"touch asks; {ask}"])
    keyboard, terminal = pty.openpty()
    job.started.append(
        subprocess.Popen(
            ["setsid", "--ctty", "bash", "--norc", "--noediting", "+o", "history", "-i"],
            cwd=job.folder,
            env=job.env,
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
        )
    )

    def type_until(keys: str, check) -> None:
        os.write(keyboard, keys.encode())
        job.wait_for(check)

    try:
        type_until(f"{line}\n", lambda: job.has("asks"))
        type_until("secret\n", lambda: job.has("main.ready"))
        assert job.text("got") == "secret\n"
        holder, *_, main = psutil.Process(job.started[0].pid).children(recursive=True)
        type_until("\x1a", lambda: holder.status() == main.status() == psutil.STATUS_STOPPED)
        type_until("fg; echo $? >code\n", lambda: main.status() != psutil.STATUS_STOPPED)
        type_until("\x03", lambda: job.signals("main"))
        holder.send_signal(signal.SIGHUP)  # It arrives after a second SIGINT would have.
        job.wait_for(lambda: "SIGHUP" in job.signals("main"))
        assert job.signals("main") == ["SIGINT", "SIGHUP"]
        job.finish()
        job.wait_for(lambda: job.text("code") == "0\n")
    finally:
        os.close(keyboard)
        os.close(terminal)


def test_dots_are_valid_names_and_a_dash_reads_standard_input(job):
    put = [*ZLAYERD, "kv", "put", "..", "-"]
    subprocess.run(put, input=b"from input", env=job.env, check=True, timeout=60)
    assert job.running.cli("lock", ".", "--", *ZLAYERD, "kv", "get", "..") == "from input"


def test_a_key_with_a_trailing_newline_does_not_match_the_plain_key(running):
    assert running.client.put("/api/v1/values/kept", json={"value": "eA=="}).is_success
    running.client.delete("/api/v1/values/kept%0A")
    assert not running.client.get("/api/v1/values/kept%0A").is_success
    assert running.get("/api/v1/values/kept")["value"] == "eA=="
