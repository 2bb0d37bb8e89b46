"""What `zlayerd upgrade` reads from real daemons. tests/machines has whole upgrades."""

import json
from pathlib import Path

import pytest

from tests.harness import cluster, eventually
from tests.patience import PATIENCE
from zlayer_native.cli.verbs.upgrade.scripts import probe
from zlayer_native.replicas.guard import GuardClient

pytestmark = pytest.mark.cluster


def test_the_probe_identifies_daemons_and_detects_an_older_guard_and_newer_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    def ask(role: str, options: str) -> dict[str, object]:
        unit = tmp_path / ("zlayerd.service" if role == "server" else "zlayerd-worker.service")
        unit.write_text(f"[Service]\nExecStart=zlayerd {role} {options}\n")
        probe.main(role)
        return json.loads(capsys.readouterr().out)

    monkeypatch.setattr("zlayer_native.node.setup.daemon.UNITS", tmp_path)
    with cluster(tmp_path) as running:
        running.start_worker("w1", running.token())
        running.wait_placeable("w1", within=PATIENCE)
        (tmp_path / "idle.yaml").write_text("name: idle\nexec: [sleep, '600']\n")
        running.cli("service", "apply", "-f", str(tmp_path / "idle.yaml"))
        eventually(lambda: [*tmp_path.rglob("guard.sock")], within=PATIENCE, what="a guard")
        status = running.status()
        level = status["feature_level"]["level"]
        common = {"cluster_id": status["cluster_id"], "levels": [9, level], "keeps_replicas": True}
        common["account_problems"] = []
        server = f"-c {tmp_path / 'server.json'}"
        worker = f"--data-dir {tmp_path / 'w1'} --server {running.workers}"
        assert ask("server", server) == common | {"node_id": 1}
        assert ask("worker", worker) == common | {"node_id": running.nodes()["w1"]["id"]}
        assert f"at feature level {level}" in running.cli("upgrade", "--finish")

        older_guard = tmp_path / "older-guard"
        older_guard.write_text('#!/bin/sh\ntest "$2" -le 4\n')
        older_guard.chmod(0o700)
        monkeypatch.setenv("ZLAYER_GUARD_PROGRAM", str(older_guard))
        assert not ask("worker", worker)["keeps_replicas"]
        monkeypatch.delenv("ZLAYER_GUARD_PROGRAM")

        close = GuardClient.close

        async def close_and_exit(guard: GuardClient) -> None:
            await close(guard)
            guard.hello["pid"] = 0  # Like that of a guard that has exited, it is not in /proc.

        monkeypatch.setattr(GuardClient, "close", close_and_exit)
        assert ask("worker", worker)["keeps_replicas"]
        with pytest.raises(SystemExit, match="from_the_future"):
            ask("server", f"{server} --set from_the_future=1")
