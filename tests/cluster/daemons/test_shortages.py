"""A daemon fails or runs out of a resource: its service keeps running, and tasks start later."""

import contextlib
import json
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.hanging_mount import HangingMount
from tests.harness import Cluster, Process, eventually
from tests.patience import PATIENCE
from tests.requirements import require
from zlayer_native.system.processes.child_process import ZLAYERD

pytestmark = pytest.mark.cluster

#: `zlayerd`, in which SIGUSR1 turns a fault on and off. No limit of processes holds for root, but
#: the system also refuses a thread whose stack is too large.
FAULTY = """
import asyncio, signal, sys, threading
from zlayer_native.cli import main
from zlayer_native.system import spare_threads

def threads(*_):
    threading.stack_size(0 if threading.stack_size() else 1 << 60)
    spare_threads._IDLE_MAX = 0
    spare_threads._idle.clear()
    print("fault switched", flush=True)

async def failing(*_):
    told = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, told.set)
    await told.wait()
    raise KeyError("planted")

if sys.argv.pop(1) == "threads":
    signal.signal(signal.SIGUSR1, threads)
elif sys.argv[1] == "worker":
    from zlayer_native.node.worker.resources import ResourceSampler
    ResourceSampler.report = failing
else:
    from zlayer_native.node.daemon.server_process import ServerProcess
    ServerProcess.wait = failing
main()
"""


class Machine(Cluster):
    """One daemon that runs replicas: a `worker`, or a `server` in mode single-node."""

    def __init__(self, root: Path, role: str) -> None:
        super().__init__(root)
        self._role, self._starts = role, root / "starts"

    def _document(self) -> dict[str, Any]:
        alone = {"cluster": {"mode": "single-node"}} if self._role == "server" else {}
        return super()._document() | alone

    def start_daemon(self, program: Sequence[str] = ZLAYERD) -> Process:
        if self._role == "server":
            return self.start_server(program)
        if self.server is None:
            self.start_server()
        daemon = self.start_worker("w", self.token(), program=program)
        self.wait_states({"w": "Ready"}, within=PATIENCE)
        return daemon

    def declare(self, verb: str, **keys: Any) -> None:
        (file := self.root / "declared.json").write_text(json.dumps(keys))
        self.cli(verb, "apply", "-f", str(file))

    def start_service(self) -> None:
        script = f"echo $$ >>{self._starts}; exec sleep 1000"
        self.declare("service", name="db", exec=["sh", "-c", script])
        eventually(self._starts.exists, within=PATIENCE, what="the service")

    def submit(self, script: str = "true", **keys: Any) -> None:
        self.declare("job", name="x", kind="job", exec=["sh", "-c", script], **keys)

    def wait_for_reason(self, text: str) -> None:
        def job() -> str:
            return str(self.get("/api/v1/jobs/x"))

        eventually(lambda: text in job(), within=PATIENCE, what=job)
        assert text in self.cli("job", "ps", "x")

    def check(self) -> None:
        """The job succeeds, and the service still has its first process."""
        self.cli("job", "wait", "x")
        os.kill(int(self._starts.read_text()), 0)


@pytest.fixture(params=["worker", "server"])
def machine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machine]:
    with contextlib.closing(Machine(tmp_path, request.param)) as found:
        yield found


ONLY_WORKER = pytest.mark.parametrize("machine", ["worker"], indirect=True)


def test_replicas_survive_an_unexpected_error_of_their_daemon(machine: Machine) -> None:
    daemon = machine.start_daemon([sys.executable, "-c", FAULTY, "error"])
    machine.start_service()
    daemon.signal(signal.SIGUSR1)
    assert daemon.wait(PATIENCE) == 1
    assert "planted" in daemon.text()
    machine.start_daemon()
    machine.submit()
    machine.check()


def test_a_job_on_a_dead_mount_can_be_cancelled_and_the_daemon_stopped(machine: Machine) -> None:
    daemon = machine.start_daemon()
    machine.start_service()
    with HangingMount(machine.root) as mount:
        mount.hang()
        machine.submit(workdir=str(mount.path))
        machine.wait_for_reason(f"waiting for {mount.path}")
        machine.cli("job", "cancel", "x")
        machine.submit()
        machine.check()
        daemon.signal(signal.SIGUSR2)
        assert daemon.wait(PATIENCE) == 0


def test_a_daemon_recovers_from_running_out_of_threads(machine: Machine) -> None:
    daemon = machine.start_daemon([sys.executable, "-c", FAULTY, "threads"])
    machine.start_service()
    daemon.signal(signal.SIGUSR1)
    eventually(lambda: "fault switched" in daemon.text(), within=PATIENCE, what="the fault")
    machine.submit()
    machine.wait_for_reason("can't start a thread")
    daemon.signal(signal.SIGUSR1)
    machine.check()


@ONLY_WORKER
def test_a_daemon_recovers_from_running_out_of_file_descriptors(machine: Machine) -> None:
    daemon = machine.start_daemon()
    machine.start_service()
    usual = resource.prlimit(daemon.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(daemon.pid, resource.RLIMIT_NOFILE, (3, usual[1]))
    machine.submit("echo x >out", outputs=["out"])
    machine.wait_for_reason("Too many open files")
    resource.prlimit(daemon.pid, resource.RLIMIT_NOFILE, usual)
    machine.check()


@ONLY_WORKER
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")
def test_a_daemon_recovers_from_a_full_disk(machine: Machine) -> None:
    (data := machine.root / "w").mkdir()
    script = f'mount -t tmpfs -o size=16m,mode=700 small {data} && exec "$@"'
    daemon = machine.start_daemon(["unshare", "--mount", "sh", "-c", script, "sh", *ZLAYERD])
    machine.start_service()
    filler = Path(f"/proc/{daemon.pid}/root{data}/filler")
    with pytest.raises(OSError, match="No space left"):
        filler.write_bytes(bytes(16 << 20))
    machine.submit("echo x >out", outputs=["out"])
    machine.wait_for_reason("No space left")
    filler.unlink()
    machine.check()


def test_paths_and_variables_are_the_same_bytes_under_latin_1(machine: Machine) -> None:
    require(localedef="locales")
    root = machine.root
    subprocess.run(["localedef", "-i", "C", "-f", "ISO-8859-1", root / "latin"], check=True)
    odd = ["LC_ODD=odd\udce9", f"PATH=/odd\udce9:{os.environ['PATH']}"]
    latin = ["env", "PYTHONUTF8=0", f"LOCPATH={root}", "LC_ALL=latin", *odd]
    asking = [sys.executable, "-c", "import sys; print(sys.getfilesystemencoding())"]
    assert subprocess.check_output([*latin, *asking]) == b"iso8859-1\n"
    machine.start_daemon([*latin, *ZLAYERD])
    machine.start_service()
    (home := root / "café 日本").mkdir()
    keys = {"env": {"WORD": "é日"}, "volumes": {"home": {"host": str(home)}}, "outputs": ["é日"]}
    machine.submit('echo "$WORD" | cat >"$WORD"; env >variables', workdir=str(home), **keys)
    machine.check()
    assert (home / "é日").read_bytes() == "é日\n".encode()
    assert {*(home / "variables").read_bytes().splitlines()} >= {*map(os.fsencode, odd)}
