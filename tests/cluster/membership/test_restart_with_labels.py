"""A worker that restarts with new labels or a new name gets them, if its token allows that."""

from pathlib import Path

import pytest

from tests.harness import Process, cluster, eventually

pytestmark = pytest.mark.cluster


def test_labels_changed_at_a_restart_are_accepted_or_refused_by_name(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        token = running.token(args=["--allow-label", "gpu"])

        def restarted(*labels: str) -> Process:
            args = [word for label in labels for word in ("--label", label)]
            worker = running.start_worker("w1", token, args)
            running.wait_states({"w1": "Ready"}, within=60)
            return worker

        def labels() -> dict[str, str]:
            return dict(running.get("/api/v1/cluster/nodes/1000")["labels"])

        restarted("gpu=a100").terminate()
        assert labels() == {"gpu": "a100"}
        worker = restarted("gpu=h100")
        eventually(lambda: labels() == {"gpu": "h100"}, within=60, what="the new label")
        events = running.cli("events", "--type", "labels_changed")
        assert "gpu=h100" in events
        assert "node 1000" in events
        worker.terminate()
        worker = restarted("gpu=h100", "zone=a")
        eventually(
            lambda: "label zone: the token does not allow it" in worker.text(),
            within=60,
            what="the refusal in the worker's log",
        )
        assert labels() == {"gpu": "h100"}


def test_a_worker_restarted_with_another_name_is_renamed(tmp_path: Path) -> None:
    with cluster(tmp_path) as running:
        worker = running.start_worker("w1", running.token())
        running.wait_states({"w1": "Ready"}, within=60)
        worker.terminate()
        worker = running.start_worker("w1", None, ["--name", "gpu-7"])
        running.wait_states({"gpu-7": "Ready"}, within=60)
        worker.terminate()
        # Without a name of its own it has the host's, which renames nothing.
        address, folder = f"127.0.0.1:{running.worker_port}", str(running.root / "w1")
        worker = Process(["worker", "--server", address, "--data-dir", folder], tmp_path / "log")
        running.processes.append(worker)
        eventually(lambda: "keeps the old name" in worker.text(), within=60, what="the warning")
        assert running.get("/api/v1/cluster/nodes/1000")["name"] == "gpu-7"
