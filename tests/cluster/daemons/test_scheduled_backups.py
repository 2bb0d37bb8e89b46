"""A scheduled backup restores a cluster, and every server reports a schedule that fails."""

import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.life.manual import Section
from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.small_disk import on_small_disk
from tests.cluster.support.static_nodes import StaticNodes
from tests.examples.blocks import Command
from tests.examples.shell import Shell
from tests.harness import ZLAYERD, Cluster, cluster, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

_WEB = """\
name: web
artifact: web.sh
exec: [sh, web.sh]
env_from_secret: {WORD: word}
update: {healthy_for: 0s}
"""


def follow(heading: str, shell: Shell, running: Cluster) -> None:
    """Runs the commands of a section of the guide, with the test's folders and no systemd."""
    words = {
        "/backup": "backup",
        "/var/lib/zlayerd-backups": str(running.root / "scheduled"),
        "/var/lib/zlayerd": str(running.data),
        "/etc/zlayer": "etc",
        # That nothing answers on loopback proves nothing.
        "--set-up": f"--data-dir {running.data} --even-if-reachable",
    }
    for line in Section("guides/backups.md", heading).commands():
        shell.run(Command("#", re.sub("|".join(words), lambda word: words[word[0]], line), ""))


def test_the_guide_restores_a_cluster_from_a_scheduled_backup(tmp_path: Path) -> None:
    scheduled = tmp_path / "scheduled"
    (tmp_path / "operator").mkdir()
    with cluster(tmp_path) as running, Shell(tmp_path / "operator", running) as shell:

        def restart_with_schedule() -> None:
            running.server.terminate()
            running.start_server(["env", f"ZLAYER_BACKUPS__DIR={scheduled}", *ZLAYERD])
            eventually(
                lambda: re.search(r"backups +newest .* ago, on server 1", running.cli("status")),
                within=PATIENCE,
                what="a backup",
            )

        running.start_worker("worker", running.token())
        (shell.folder / "web.yaml").write_text(_WEB)
        (shell.folder / "web.sh").write_text("exec sleep 3600\n")
        prepare = "mkdir etc; touch etc/server.yaml; printf hush | zlayerd secret put word"
        shell.run(Command("#", f"{prepare} && zlayerd apply web.yaml --wait", ""))
        running.cli("kv", "put", "order", "saved")
        assert re.search("backups +not scheduled", running.cli("status"))
        restart_with_schedule()
        running.cli("kv", "put", "order", "lost")
        restart_with_schedule()
        assert 0 < running.metric("zlayer_backup_age_seconds") < 400
        follow("Copy backups and keys off the machine", shell, running)
        assert len([*scheduled.iterdir()]) == 1, "a restart adds no backup"

        running.server.kill()
        running.forget_client()
        for folder in (scheduled, running.data):
            shutil.rmtree(folder)
        follow("Restore from a scheduled backup", shell, running)
        running.start_server()
        assert running.cli("kv", "get", "order").strip() == "saved"
        # A new worker has nothing in its cache, so the artifact must come from the backup.
        running.start_worker("new", running.token())
        running.wait_placeable("new", within=PATIENCE)
        running.cli("node", "cordon", "worker")
        running.cli("service", "scale", "web", "2", "--wait")
        assert running.cli("exec", "web.1", "--", "printenv", "WORD").strip() == "hush"


def test_neither_a_lost_artifact_nor_a_failed_rotation_stops_the_backups(tmp_path: Path) -> None:
    (tmp_path / "web.sh").write_text("true")
    (service := tmp_path / "web.yaml").write_text(
        "{name: web, artifact: web.sh, exec: [sh], replicas: 0}"
    )
    with cluster(tmp_path) as running:

        def restart(every: str) -> None:
            running.server.terminate()
            settings = f"ZLAYER_BACKUPS__EVERY={every}", "ZLAYER_BACKUPS__KEEP=1"
            running.start_server(["env", *settings, *ZLAYERD])

        def wait_status(words: str) -> list[Path]:
            eventually(lambda: re.search(words, running.cli("status")), within=PATIENCE, what=words)
            return sorted(running.data.glob("backups/2*"))

        running.cli("apply", str(service))
        next(running.data.glob("artifacts/*")).unlink()
        loss = "degraded.*saved without an artifact of web: no server has"
        restart("1h")
        (incomplete,) = wait_status(loss)
        restart("1h")
        assert wait_status(loss) == [incomplete], "neither a retry nor a restart adds a backup"
        restore = "raft", "snapshot", "restore", str(incomplete / "cluster.zlb")
        options = f"--artifacts={incomplete}/artifacts", f"--data-dir={tmp_path}/restored"
        subprocess.run([*ZLAYERD, *restore, *options, "--allow-missing-artifacts"], check=True)

        running.cli("apply", str(service))
        (complete,) = wait_status("health +ok")
        assert (incomplete.suffix, complete.suffix) == (".incomplete", "")

        (complete / "artifacts" / ("0" * 64)).mkdir()
        restart("1s")
        newest = wait_status(f"{complete} can't be deleted")[-1]
        eventually(lambda: not newest.exists(), within=PATIENCE, what="a further backup")


class Scheduled(Servers):
    """Only server 2 has a schedule, on a small disk that no other process sees."""

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        if server.node_id == 2:
            settings = {"EVERY": "1s", "KEEP": 2, "DIR": self.root / "disk"}
            variables = [f"ZLAYER_BACKUPS__{key}={value}" for key, value in settings.items()]
            program = on_small_disk(self.root / "disk", ["env", *variables, *program], 4)
        super().start(server, program)

    def wait_status(self, code: int, pattern: str) -> None:
        def agrees(server: OneServer) -> bool:
            status = server.cli("status", "--check")
            return status.returncode == code and bool(re.search(pattern, status.stdout, re.S))

        eventually(
            lambda: self[1].get("/api/v1/cluster/health")["verdict"]["alarm"] == bool(code),
            within=PATIENCE,
            what="the verdict",
        )
        eventually(lambda: all(map(agrees, self.all)), within=PATIENCE, what=pattern)


class ScheduledStatic(Scheduled, StaticNodes):
    pass


@pytest.mark.parametrize("kind", [Scheduled, ScheduledStatic])
def test_a_full_or_read_only_folder_of_a_follower_degrades_the_status_of_every_server(
    tmp_path: Path, kind: type[Scheduled]
) -> None:
    with closing(kind(tmp_path)) as servers:
        servers.form()
        if kind is Scheduled:
            servers.lead(servers[1])
        assert servers[2].process is not None
        pid = servers[2].process.popen.pid
        disk = Path(f"/proc/{pid}/root{tmp_path}/disk")

        (service := tmp_path / "idle.yaml").write_text("{name: idle, exec: [sh], replicas: 0}")

        def remount(mode: str) -> bool:
            user = ["--user", "--preserve-credentials"] * (os.geteuid() != 0)
            mount = ["mount", "-o", f"remount,bind,{mode}", str(tmp_path / "disk")]
            command = ["nsenter", f"--target={pid}", "--mount", *user, *mount]
            return subprocess.run(command, check=False).returncode == 0

        def check_failure(cause: str) -> None:
            servers.wait_status(3, f"degraded.*{tmp_path}/disk: {cause}.*failing on server 2")
            assert servers[2].metric("zlayer_backup_failing") == 1
            assert servers[2].cli("apply", str(service)).returncode == 0
            assert servers[2].cli("service", "rm", "idle", "--yes").returncode == 0
            *_, newest = sorted(disk.glob("2*/cluster.zlb"))
            assert servers[2].cli("raft", "snapshot", "inspect", str(newest)).returncode == 0

        servers.wait_status(0, "newest .* on server 2")
        first = min(disk.glob("2*"))
        eventually(lambda: not first.exists(), within=PATIENCE, what="a rotation")

        with pytest.raises(OSError, match="No space"):
            (disk / "filler").write_bytes(bytes(4 << 20))
        check_failure("the disk is too full")
        (disk / "filler").unlink()
        servers.wait_status(0, "newest")

        eventually(lambda: remount("ro"), within=PATIENCE, what="no open file")
        check_failure("Read-only file system")
        assert remount("rw")
        servers.wait_status(0, "newest")
        assert servers[2].metric("zlayer_backup_failing") == 0
