"""`zlayerd worker` as a process: signals, exit codes, messages and systemd notifications."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.boundary.live_server import LiveServer, live_server
from tests.boundary.worker_daemon import WITHIN, Daemon
from tests.ports import free_port
from zlayer_native.system.processes import exits

#: Frequent heartbeats, and a lease that outlasts a stall of the machine.
TTL = {"min_ttl_secs": 2, "grace_secs": 60}


@pytest.fixture
def server(tmp_path: Path) -> Iterator[LiveServer]:
    with live_server(tmp_path / "server", **TTL) as running:
        yield running


@pytest.fixture
def start(tmp_path: Path, server: LiveServer) -> Iterator[type[Daemon]]:
    """Starts daemons that end with the test."""
    started: list[Daemon] = []

    def make(address: str, token: str | None, *args: str, **options: Any) -> Daemon:
        started.append(Daemon(tmp_path, address, token, *args, **options))
        return started[-1]

    yield make  # type: ignore[misc]  # called as the class is, without the folder
    for daemon in started:
        daemon.close()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_makes_the_worker_leave_and_exit_cleanly(
    server: LiveServer, start, number: signal.Signals
):
    token = server.token()
    daemon = start(server.address, token, "--log-level", "debug")
    daemon.ready()
    daemon.process.send_signal(number)
    assert daemon.told("STOPPING=1")
    code, output = daemon.end()
    assert code == 0, output
    assert server.kinds("w1") == ["enrolled", "joined", "left"]
    assert "Traceback" not in output
    assert token[-40:] not in output


#: Runs the module after `-m`, with a goodbye that waits for a server as long as any test lasts.
PATIENT = """
import runpy, sys
from zlayer_native.node.worker import agent
agent._LEAVE_DISCONNECTED_SECS *= 3600
del sys.argv[:2]
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def test_a_second_signal_ends_it_at_once(server: LiveServer, start):
    first = start(server.address, server.token())
    first.ready()
    first.process.terminate()
    first.end()
    first.close()
    # Nobody hears this goodbye, so it lasts until the second signal.
    daemon = start(f"127.0.0.1:{free_port()}", None, python=["-c", PATIENT])
    daemon.told("READY=1")
    daemon.process.terminate()
    daemon.told("STOPPING=1")
    daemon.process.terminate()
    assert daemon.end()[0] == exits.INTERRUPTED


def test_the_daemon_waits_for_its_first_server(tmp_path: Path, start, server: LiveServer):
    """The server comes later; meanwhile systemd is told that this takes time, and people why."""
    address, root = f"127.0.0.1:{free_port()}", tmp_path / "late"
    with live_server(root, listen=address, **TTL) as late:
        token = late.token()
    daemon = start(address, token)
    assert daemon.told("EXTEND_TIMEOUT_USEC=")
    assert "can't be reached" in daemon.told("STATUS=enrolling")
    with live_server(root, listen=address, **TTL) as late:
        daemon.ready()
        late.wait_state("w1", "Ready")
        daemon.process.terminate()
        code, output = daemon.end()
    assert code == 0, output
    assert "no server has admitted this machine yet" in output


def test_a_signal_during_enrolment_exits_cleanly(start, server: LiveServer):
    daemon = start("127.0.0.1:1", server.token())
    daemon.told("STATUS=enrolling")
    daemon.process.terminate()
    code, output = daemon.end()
    assert code == 0, output
    assert "Traceback" not in output


def test_the_token_may_come_on_standard_input(server: LiveServer, start):
    daemon = start(server.address, None, "--token-file", "-", stdin=server.token() + "\n")
    daemon.ready()
    assert server.token_uses() == 1


def test_the_configuration_may_come_on_standard_input(server: LiveServer, start):
    """It is not read again: after SIGHUP, what the start has read is still in force."""
    daemon = start(
        server.address, server.token(), "--config", "-", stdin='{"log": {"level": "debug"}}'
    )
    daemon.ready()
    daemon.process.send_signal(signal.SIGHUP)
    daemon.process.terminate()
    code, output = daemon.end()
    assert code == 0, output
    (line,) = [line for line in output.splitlines() if '"reloaded"' in line]
    assert json.loads(line)["log_level"] == "debug"


def test_a_refused_token_ends_it_with_a_reason(server: LiveServer, start):
    token = server.token(labels_allowed=[])
    daemon = start(server.address, token, "--label", "zone=a")
    code, output = daemon.end()
    assert code == exits.NOT_ALLOWED, output
    assert "error: " in output
    assert "zone" in output
    assert "Traceback" not in output


def test_a_removed_node_ends_and_says_what_to_delete(server: LiveServer, start, tmp_path: Path):
    daemon = start(server.address, server.token())
    daemon.ready()
    server.remove(server.nodes()["w1"]["id"])
    code, output = daemon.end()
    assert code == exits.NOT_ALLOWED, output
    assert f"move {tmp_path / 'w1' / 'worker' / 'identity'}" in output


@pytest.mark.parametrize(
    ("args", "code", "told"),
    [
        (["--label", "zone"], exits.ERROR, "expected KEY=VALUE"),
        ([], exits.ERROR, "zlayerd token create"),
    ],
)
def test_invalid_arguments_give_an_error_without_a_traceback(
    server: LiveServer, start, args: list[str], code: int, told: str
):
    ended, output = start(server.address, None, *args).end()
    assert (ended, told in output, "Traceback" in output) == (code, True, False), output


#: What only a start, an enrolment or a renewal needs, and what an idle loop does not.
START_ONLY = {"argparse", "cryptography", "grpc", "pydantic", "rich", "typer", "uvloop", "yaml"}


def test_a_running_worker_has_not_loaded_what_only_its_start_needs(server: LiveServer, start):
    """It takes 20 MB without, and twice that with it."""
    daemon = start(server.address, server.token(), python=["-X", "importtime"])
    daemon.ready()
    loaded = Path(f"/proc/{daemon.process.pid}/maps").read_text()
    daemon.process.terminate()
    code, output = daemon.end()
    assert code == 0, output
    lines = [line.split("|") for line in output.splitlines() if line.startswith("import time:")]
    modules = {line[-1].strip() for line in lines}
    assert "zlayer_native.node.worker.agent" in modules
    assert not modules & START_ONLY
    assert "libssl" not in loaded


def test_another_mode_is_not_built_and_exits_2(tmp_path: Path):
    path = tmp_path / "zlayer.yaml"
    path.write_text("cluster:\n  mode: single-node\n")
    command = [sys.executable, "-m", "zlayer_native.cli", "worker", "--config", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=WITHIN)
    assert done.returncode == exits.USAGE
    assert done.stderr == "error: mode single-node has no workers; use mode worker-tier\n"


def test_help_imports_no_heavy_modules():
    code = (
        "import sys\n"
        "from zlayer_native.cli import main\n"
        "sys.argv = ['zlayerd', 'worker', '--help']\n"
        "try:\n"
        "    main()\n"
        "except SystemExit:\n"
        "    pass\n"
        "heavy = ('grpc', 'cryptography', 'psutil', 'zlayer_native._native')\n"
        "print('LOADED', [name for name in heavy if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert "--token-file" in done.stdout
    assert done.stdout.strip().endswith("LOADED []")
