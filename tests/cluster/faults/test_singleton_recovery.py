"""A singleton stays single through restores, removals and new enrolments, as a `flock` shows."""

import json
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness import Cluster, cluster, eventually
from tests.patience import LONG_PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Notes the node of each run, or that another run has the lock. It needs a second to stop.
SCRIPT = """
exec 9>>{root}/lock
flock -n 9 || echo twice >>{root}/runs
trap 'sleep 1; exit' TERM
echo $ZLAYER_NODE_ID >>{root}/runs
sleep 1000 9>&- & wait
"""


class Site:
    """A server, the workers a (node 1000) and b (1001), and a singleton that starts on a."""

    def __init__(self, running: Cluster) -> None:
        self.cluster, self.root = running, running.root
        self.token = running.token(uses=9)
        self.a = running.start_worker("a", self.token)
        running.wait_states({"a": "Ready"}, within=LONG_PATIENCE)
        script = self.root / "solo.sh"
        script.write_text(SCRIPT.format(root=self.root))
        service = {"name": "solo", "singleton": True, "exec": ["sh", str(script)]}
        file = self.root / "solo.json"
        file.write_text(json.dumps({**service, "update": {"healthy_for": "0s"}}))
        running.cli("service", "apply", "-f", str(file), "--wait")
        self.b = running.start_worker("b", self.token)
        eventually(
            lambda: running.nodes().get("b", {}).get("inventory"), within=LONG_PATIENCE, what="b"
        )
        self.wait_runs(1)

    def runs(self) -> list[str]:
        path = self.root / "runs"
        return path.read_text().split() if path.exists() else []

    def wait_runs(self, count: int) -> list[str]:
        eventually(lambda: len(self.runs()) >= count, within=LONG_PATIENCE, what=f"{count} runs")
        return self.runs()

    def wait_message(self, text: str) -> None:
        def message() -> str:
            return self.cluster.get("/api/v1/services/solo")["message"] or ""

        eventually(lambda: text in message(), within=LONG_PATIENCE, what=message)

    def kill_server(self) -> None:
        assert self.cluster.server is not None
        self.cluster.server.kill()

    def start_server(self) -> None:
        self.cluster.forget_client()
        self.cluster.start_server()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with cluster(tmp_path, real_times=True) as running:
        yield Site(running)


@pytest.mark.parametrize("source", ["backup", pytest.param("copy", marks=pytest.mark.slow)])
def test_a_singleton_that_moved_after_the_backup_ends_before_it_starts_again(
    site: Site, source: str
) -> None:
    running, data, saved = site.cluster, site.cluster.data, site.root / "saved"
    if source == "backup":
        running.cli("raft", "snapshot", "save", str(saved))
    else:
        site.kill_server()
        shutil.copytree(data / "control", saved)
        site.start_server()
    running.cli("node", "drain", "a")
    assert site.wait_runs(2) == ["1000", "1001"]
    site.b.signal(signal.SIGSTOP)
    site.kill_server()
    shutil.rmtree(data / "control")
    if source == "backup":
        restore = ("snapshot", "restore", str(saved), "--same-cluster", "--even-if-reachable")
        running.cli("raft", *restore, "--data-dir", str(data))
    else:
        saved.rename(data / "control")
        running.cli("raft", "recover", "--from-copy", "--data-dir", str(data))
    site.start_server()
    site.wait_message("node b to stop what ran before the restore")
    assert site.runs() == ["1000", "1001"]
    site.b.signal(signal.SIGCONT)
    assert site.wait_runs(3) == ["1000", "1001", "1000"]

    # An operator may insist, and is told the price.
    assert "--force" in running.cli_result("node", "remove", "a", "--yes").stderr
    forced = running.cli_result("node", "remove", "a", "--yes", "--force")
    assert (forced.returncode, "they run twice" in forced.stderr) == (0, True), forced
    eventually(lambda: site.runs()[3:][-1:] == ["1001"], within=LONG_PATIENCE, what="a run on b")


@pytest.mark.slow
def test_a_new_cluster_starts_a_singleton_once_the_old_nodes_are_removed(site: Site) -> None:
    running, saved = site.cluster, site.root / "saved"
    running.cli("raft", "snapshot", "save", str(saved))
    site.kill_server()
    shutil.rmtree(running.data)
    running.cli("raft", "snapshot", "restore", str(saved), "--data-dir", str(running.data))
    site.start_server()
    token = running.token(uses=2)
    eventually(lambda: "must enrol again" in site.a.text(), within=LONG_PATIENCE, what=site.a.text)

    # With its identity gone, only the guard's folder shows that a daemon is running.
    shutil.rmtree(site.root / "a" / "worker" / "identity")
    second = running.start_worker("a", token)
    assert second.wait(LONG_PATIENCE) != 0
    assert "give each its own data_dir" in second.text()
    site.a.kill()
    running.start_worker("a", token)
    site.wait_message("node b and 1 more to stop what ran before the restore")
    eventually(
        lambda: "Ready" in running.states().values(), within=LONG_PATIENCE, what="a's return"
    )
    assert site.runs() == ["1000"]
    running.cli("node", "remove", "--state", "Unreachable", "--yes")
    assert site.wait_runs(2) == ["1000", "1002"]
