"""`zlayerd dev`, `init` and `bench` stop every process that they start, however they exit."""

import json
import os
import re
import signal
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.cluster.support.dev import running_dev, zlayerd
from tests.harness import ZLAYERD, Process, command_of, eventually, guards
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

_FOLDER = re.compile(r"data in (\S+)")


@pytest.fixture(autouse=True)
def _own_contexts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the commands of other tests from finding a `dev` of these."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def dev(tmp_path: Path) -> Iterator[Process]:
    """A `dev` with all its workers Ready."""
    with running_dev(tmp_path / "dev.log", workers=3) as process:
        yield process


def family(process: Process) -> list[psutil.Process]:
    """The server and the workers."""
    # Not their children: until one has become a guard, it has the command line of its worker.
    children = psutil.Process(process.pid).children()
    daemons = [child for child in children if "zlayer_native.cli" in command_of(child)]
    assert len(daemons) == 4, daemons
    return daemons


def folder(process: Process) -> Path:
    found = _FOLDER.search(process.text())
    assert found is not None, process.text()
    return Path(found[1])


@pytest.mark.timeout(300)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_stops_all_processes_of_dev_and_removes_its_folder(
    dev: Process, number: signal.Signals
):
    children, data = family(dev), folder(dev)
    # As root, other accounts may pass through to their volumes, but can read nothing.
    assert stat.S_IMODE(data.stat().st_mode) == (0o711 if os.geteuid() == 0 else 0o700)
    for path in data.iterdir() if os.geteuid() == 0 else ():
        assert not path.stat().st_mode & 0o066, path
    dev.signal(number)
    assert dev.wait(PATIENCE) == 0, dev.text()
    assert psutil.wait_procs(children, 0)[1] == []
    assert not data.exists()


@pytest.mark.timeout(300)
def test_killing_dev_leaves_no_child_process(dev: Process):
    children = family(dev)
    dev.kill()
    assert psutil.wait_procs(children, PATIENCE)[1] == []


@pytest.mark.timeout(300)
def test_dev_stops_by_itself_after_the_given_seconds(tmp_path: Path):
    done = subprocess.run(
        [*ZLAYERD, "dev", "--workers", "2", "--seconds", "1"],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    assert "2 of 2 Ready" in done.stdout
    assert "Suspect" not in done.stdout
    assert done.stdout.endswith("all stopped, nothing left behind\n")


@pytest.mark.timeout(300)
def test_dev_exits_with_an_error_when_its_server_dies(dev: Process):
    children, data = family(dev), folder(dev)
    next(child for child in children if "server" in command_of(child)).kill()
    assert dev.wait(60) != 0
    assert "error: the server " in dev.text()
    assert "unexpected" not in dev.text()
    assert not data.exists()


@pytest.mark.timeout(300)
def test_dev_keeps_running_when_the_demo_is_replaced_and_removed(dev: Process):
    addr, token_file = re.findall(r"ZLAYER_ADDR=(\S+) ZLAYER_TOKEN_FILE=(\S+)", dev.text())[0]
    eventually(lambda: "demo.0" in dev.text(), within=PATIENCE, what="the demo is deployed")
    with blocking.connect(addr, token_file=token_file) as cluster:
        cluster.services.apply({"name": "demo", "exec": ["sleep", "600"]})
        eventually(lambda: "no HTTP port" in dev.text(), within=PATIENCE, what="it is replaced")
        cluster.services.remove("demo")
        eventually(lambda: not cluster.services.list(), within=PATIENCE, what="it is removed")
        cluster.drain("worker-1", detach=True)
        eventually(lambda: "worker-1: Draining" in dev.text(), within=PATIENCE, what=dev.text)
        assert not cluster.services.list()
    dev.signal(signal.SIGTERM)
    assert dev.wait(PATIENCE) == 0, dev.text()


@pytest.mark.timeout(300)
def test_the_death_of_a_worker_is_shown(dev: Process):
    workers = [child for child in family(dev) if "worker" in command_of(child)]
    workers[0].kill()
    eventually(lambda: "Suspect (connection_lost)" in dev.text(), within=60, what="it is Suspect")
    data = folder(dev)
    dev.signal(signal.SIGTERM)
    assert dev.wait(PATIENCE) == 0, dev.text()
    assert guards(data) == []


@pytest.mark.timeout(300)
def test_a_data_folder_keeps_the_cluster_through_a_stop_and_a_kill(tmp_path: Path):
    data = tmp_path / "data"
    file = tmp_path / "counter.yaml"
    file.write_text(
        "name: counter\nvolumes: {data: {}}\nupdate: {healthy_for: 0s}\n"
        "exec: [sh, -c, 'echo start >> $VOLUME_DATA/starts; exec sleep 600']\n"
    )

    def starts() -> int:
        return sum(len(path.read_text().split()) for path in data.rglob("starts"))

    with running_dev(tmp_path / "1.log", "--data-dir", str(data)) as first:
        eventually(lambda: "demo.0" in first.text(), within=PATIENCE, what="the demo is deployed")
        notice = zlayerd("apply", str(file), "--wait").stderr.splitlines()[0]
        assert notice.startswith("using the dev cluster at http://127.0.0.1:")
        zlayerd("service", "rm", "demo", "--yes", "--wait")
        assert "is in use by another" in zlayerd("dev", "--data-dir", str(data), code=1).stderr
        first.signal(signal.SIGINT)
        assert first.wait(PATIENCE) == 0, first.text()
    with running_dev(tmp_path / "2.log", "--data-dir", str(data)) as second:
        eventually(lambda: starts() == 2, within=PATIENCE, what="the replica starts again")
        children = psutil.Process(second.pid).children()
        second.kill()
        eventually(
            lambda: not any(map(command_of, children)), within=PATIENCE, what="its children end"
        )
    assert guards(data) == []
    with running_dev(tmp_path / "3.log", "--data-dir", str(data)):
        eventually(lambda: starts() == 3, within=PATIENCE, what="the replica starts again")
        listed = zlayerd("service", "ls", "-o", "name")
        assert (listed.stdout, listed.stderr.splitlines()) == ("counter\n", [notice])


def test_a_folder_with_other_files_is_refused_and_left_alone(tmp_path: Path):
    (tmp_path / "notes.txt").write_text("mine")
    assert "not from `zlayerd dev`" in zlayerd("dev", "--data-dir", str(tmp_path), code=1).stderr
    assert [path.name for path in tmp_path.iterdir()] == ["notes.txt"]


@pytest.mark.timeout(300)
def test_init_creates_a_cluster_only_once_and_a_server_starts_from_it(tmp_path: Path):
    command = [*ZLAYERD, "init", "--data-dir", str(tmp_path / "data"), "--cluster-id", "c-1"]
    first = subprocess.run(command, capture_output=True, text=True, check=True)
    assert first.stdout.startswith("cluster c-1\nCA sha256:")
    key = tmp_path / "data" / "cluster" / "ca.key"
    assert stat.S_IMODE(key.stat().st_mode) == 0o600
    made = key.read_bytes()

    again = subprocess.run(command, capture_output=True, text=True, check=False)
    assert again.returncode == 1
    assert "already" in again.stderr
    assert key.read_bytes() == made

    args = ["server", "--data-dir", str(tmp_path / "data"), "--raft", "127.0.0.1:0"]
    server = Process([*args, "--http", "127.0.0.1:0", "--workers", "127.0.0.1:0"], tmp_path / "log")
    try:
        addresses = tmp_path / "data" / "run" / "server.json"
        eventually(addresses.exists, within=60, what="the server listens")
        assert json.loads(addresses.read_text())["cluster_id"] == "c-1"
        assert server.terminate() == 0
        assert not addresses.exists()
    finally:
        server.close()


def test_a_second_server_on_the_same_folder_is_refused_and_names_the_first(tmp_path: Path):
    args = ["server", "--data-dir", str(tmp_path / "data"), "--workers", "127.0.0.1:0"]
    args += ["--raft", "127.0.0.1:0"]
    first = Process([*args, "--http", "127.0.0.1:0"], tmp_path / "first.log")
    try:
        eventually((tmp_path / "data/run/server.json").exists, within=60, what="the first is up")
        second = subprocess.run(
            [*ZLAYERD, *args, "--http", "127.0.0.1:0"],
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
            env={**os.environ, "NO_COLOR": "1"},
        )
        assert second.returncode == 1
        assert "Traceback" not in second.stderr
        assert "is in use by process" in second.stderr
        # With the same command it is the port that is taken first; the reason is the same.
        address = json.loads((tmp_path / "data/run/server.json").read_text())["api"]
        again = subprocess.run(
            [*ZLAYERD, *args, "--http", address.removeprefix("http://")],
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
            env={**os.environ, "NO_COLOR": "1"},
        )
        assert again.returncode == 1
        assert f"is in use by process {first.pid}, a server at {address}" in again.stderr
        assert first.terminate() == 0
    finally:
        first.close()


@pytest.mark.timeout(300)
def test_bench_prints_one_object_with_every_figure():
    command = [*ZLAYERD, "bench", "heartbeats", "--workers", "20", "--seconds", "1", "--json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    figures = (
        *("workers", "heartbeats", "server_cpu_seconds", "heartbeats_per_cpu_second"),
        *("server_rss_bytes_per_worker", "ack_p50_ms", "ack_p99_ms", "peak_beats_per_second"),
        *("false_suspects", "false_expiries"),
    )
    assert [name for name in figures if report[name] is None] == []
    assert report["workers"] == 20
    assert report["heartbeats"] > 20
