"""Daemons go on working after their package has been replaced, as by `pip install -U`."""

import contextlib
import signal
from pathlib import Path

import pytest

import zlayer_native
from tests.harness import ZLAYERD, Cluster, eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster


def test_daemons_keep_the_code_that_they_started_with(tmp_path: Path):
    site, later, code = tmp_path / "site", tmp_path / "later", tmp_path / "code"
    for folder in (site, later, code):
        folder.mkdir()
    (later / "__init__.py").write_text("raise SystemExit('a later release was loaded')\n")
    (later / "_bin").symlink_to(Path(zlayer_native.__path__[0], "_bin"))
    (code / "greeting").write_text("hello\n")
    (installed := site / "zlayer_native").symlink_to(zlayer_native.__path__[0])
    program = ["env", f"PYTHONPATH={site}", *ZLAYERD]

    with contextlib.closing(Cluster(tmp_path)) as cluster:
        server = cluster.start_server(program)
        worker = cluster.start_worker("a", cluster.token(), program=program)
        cluster.wait_placeable("a", within=PATIENCE)
        copy = tmp_path / "a" / "worker-package"
        assert not copy.exists()
        installed.unlink()
        installed.symlink_to(later)

        # Late imports, the helpers for artifacts and outputs, and the server's WebSockets.
        script = "tr a-z A-Z < greeting > left; cat left"
        run = ("run", "--name", "shout", "--artifact", str(code))
        assert cluster.cli(*run, "--", "sh", "-c", script) == "HELLO\n"
        cluster.cli("cp", "shout.0:left", str(tmp_path / "left"))
        assert (tmp_path / "left").read_text() == "HELLO\n"
        # Files beside the code.
        assert cluster.client.get("/ui/").is_success
        assert "paths" in cluster.get("/api/v1/openapi.json")
        # The helper that reads the configuration loads the core, as the one that renews does.
        worker.signal(signal.SIGHUP)
        eventually(lambda: "reloaded" in worker.text(), within=PATIENCE, what=worker.text)

        for daemon in (server, worker):
            assert daemon.text().count("the package has been replaced") == 1
        assert worker.terminate() == 0
        assert not copy.exists()
