"""The application of the guide to web workers runs on one machine, and then on three."""

import contextlib
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.examples.blocks import blocks
from tests.examples.cells import python_blocks
from tests.examples.forking import gunicorn, request
from tests.harness import ZLAYERD
from tests.patience import PATIENCE
from tests.ports import free_port

pytestmark = pytest.mark.cluster

GUIDE = Path(__file__).parents[2] / "docs/guides/web-workers.md"
ONE_MACHINE = 'cluster = blocking.Cluster.open(data_dir="data")\n'


def serve(machine, app, workers):
    machine.mkdir(exist_ok=True)
    (machine / "app.py").write_text(app)
    log = machine / f"{workers}-workers.log"
    return gunicorn([f"--workers={workers}", f"--chdir={machine}", "--preload", "app:app"], log)


def on_loopback(code, ports):
    for number, port in ports.items():
        code = code.replace(f'{number}: "10.0.0.{number}"', f'{number}: "127.0.0.1:{port}"')
        code = code.replace(f"10.0.0.{number}:3671", f"127.0.0.1:{port}")
        code = code.replace(f"10.0.0.{number}:3669", f"127.0.0.1:{port - 2}")
    assert "10.0.0." not in code
    return code


def test_the_application_grows_from_one_machine_to_three(tmp_path):
    ports = {number: free_port() for number in (1, 2, 3)}
    app, open_peer, add_peers = (on_loopback(block, ports) for block in python_blocks(GUIDE))
    first = tmp_path / "1"
    with serve(first, app, workers=4) as (_, url):
        assert [request("GET", url).text for _ in range(2)] == ["visit 1", "visit 2"]
        assert request("POST", f"{url}/seats/7/ada").json() == {"booked": "7"}

    ((init,),) = (block.commands for block in blocks(GUIDE.read_text()))
    subprocess.run([*ZLAYERD, *shlex.split(init.text)[1:]], cwd=first, check=True)

    def serve_peer(number):
        # All addresses are this machine's, so a peer needs its id.
        line = open_peer.replace('timeout="5s"', f"timeout={PATIENCE}, node_id={number}")
        line = line.replace("cluster.keys", str(first / "cluster.keys"))
        return serve(tmp_path / str(number), app.replace(ONE_MACHINE, line), workers=2)

    with contextlib.ExitStack() as exits:
        others = [exits.enter_context(serve_peer(number))[1] for number in (2, 3)]
        with serve_peer(1) as (_, url):
            subprocess.run([sys.executable, "-c", add_peers], cwd=first, check=True)
            visits = [request("GET", peer).text for peer in (url, *others)]
            assert visits == ["visit 3", "visit 4", "visit 5"]
        for url in others:
            assert request("POST", f"{url}/seats/7/bob").json() == {"taken_by": "ada"}
