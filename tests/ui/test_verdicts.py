"""One real cluster goes through many states, and every place that shows a verdict agrees.

With `VERDICT_PICTURES=FOLDER`, a picture of the overview in each state is saved there.
"""

import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.small_disk import on_small_disk
from tests.harness import ZLAYERD, Process
from tests.ports import free_ports_for_replicas
from tests.requirements import require
from tests.ui.browser import Tab, chromium, sign_in_link
from tests.ui.scene import Scene
from tests.ui.witnesses import Expected, Witnesses, with_python_api

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]

WELL = Expected("ok")
NEVER_HEALTHY = {"exec": ["false"], "every": "500ms", "start_within": "1h"}


@contextlib.contextmanager
def full(process: Process, folder: Path) -> Iterator[None]:
    """Leaves 3 MiB free on the small disk of a process."""
    seen = Path(f"/proc/{process.popen.pid}/root{folder}")
    space = os.statvfs(seen)
    assert space.f_blocks * space.f_frsize == 96 << 20
    with (seen / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - (3 << 20))
    yield
    (seen / "filler").unlink()


class AskedServers(Servers):
    """Each server's `Cluster` can be asked. Server 3 has a small disk, and is never restarted."""

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        program = with_python_api(server)
        if server.node_id == 3:
            program = on_small_disk(server.data / "control", program)
        super().start(server, program)


class Stage:
    """The cluster, and what looks at it."""

    def __init__(self, scene: Scene, witnesses: Witnesses, folder: Path) -> None:
        self.scene, self.cluster, self.folder = scene, scene.cluster, folder
        self.witnesses, self.tab = witnesses, witnesses.tab
        self.states = 0

    def shows(self, subject: str, verdict: Expected, cluster: Expected = WELL) -> None:
        """`subject` is a kind and a name, or `cluster`."""
        if subject == "cluster":
            self.witnesses.agree_on_cluster(verdict)
        else:
            kind, name = subject.split()
            self.witnesses.agree(kind, name, verdict, cluster)
        self.states += 1
        if folder := os.environ.get("VERDICT_PICTURES"):
            self.tab.page.screenshot(path=f"{folder}/{self.states:02} {subject}.png")

    def remove(self, path: str) -> None:
        self.scene.change("DELETE", path, None)


def alarm(health: str, reason: str) -> Expected:
    return Expected(health, reason, alarm=True)


def degraded(reason: str) -> Expected:
    return alarm("degraded", reason)


def services(stage: Stage) -> None:
    scene, gate, broken = stage.scene, stage.folder / "gate", stage.folder / "broken"
    script = f"until [ -e {broken} ]; do sleep 0.3; done; exit 7"
    probe = {**NEVER_HEALTHY, "exec": ["test", "-e", str(gate)]}
    scene.apply("web", health=probe, update={"healthy_for": "100ms", "healthy_within": "1h"})
    stage.shows("service web", Expected("updating", "0 of 1 ready"))
    gate.touch()
    stage.shows("service web", WELL)

    # Without a probe it is reported as healthy between two crashes.
    scene.apply("loop", script)
    scene.wait_rolled_out("loop")
    broken.touch()
    stage.shows("service loop", alarm("down", "loop.0 on w1"), degraded("service loop is down"))
    stage.remove("services/loop")

    scene.apply("web", health=NEVER_HEALTHY, update={"order": "stop_first", "healthy_within": "1h"})
    stage.shows("service web", alarm("down", "0 of 1 ready"), degraded("service web is down"))

    quick = {"healthy_within": "1s", "max_failures": 0}
    scene.change("POST", "services/web/rollback", {})
    scene.apply("web", health=NEVER_HEALTHY, update=quick)
    stage.shows("service web", Expected("failed", "1 of 1 ready; version 3 was rolled back"))
    expect(stage.tab.main.locator(".heading")).to_contain_text("No alarm, but see below")
    stage.tab.show("services/web?tab=rollout")
    expect(stage.tab.row("Versions", "Version 3")).to_contain_text("rolled back")
    expect(stage.tab.row("Versions", "Version 3").get_by_role("button")).to_have_count(0)

    scene.apply("web", health=NEVER_HEALTHY, update={**quick, "on_failure": "hold"})
    stage.shows("service web", alarm("failed", "the update is held"), degraded("web has a failed"))
    scene.change("POST", "services/web/stop", {})
    stage.shows("service web", Expected("stopped", "it was stopped"))

    scene.apply("huge", resources={"memory": "900GiB"})
    never = alarm("down", "can never fit.*wants 900 GiB")
    stage.shows("service huge", never, degraded("service huge is down"))
    stage.remove("services/huge")


def jobs(stage: Stage) -> None:
    scene, mended = stage.scene, stage.folder / "mended"
    scene.apply_job("giant", "true", resources={"memory": "900GiB"})
    stage.shows("job giant", alarm("down", "can never fit"), degraded("job giant can never fit"))
    stage.remove("jobs/giant")

    scene.apply_job("yearly", f"[ -e {mended} ] || exit 7", schedule={"cron": "0 0 29 2 *"})
    scene.change("POST", "jobs/yearly/trigger", {})
    failed = "run 1: 1 of 1 task failed.*exit code 7"
    stage.shows("job yearly", alarm("failed", failed), degraded("job yearly failed its last run"))
    mended.touch()
    scene.change("POST", "jobs/yearly/trigger", {})

    assert scene.leader.cli("run", "--name", "once", "--", "sh", "-c", "exit 7").returncode == 7
    stage.shows("job once", Expected("failed", failed))

    scene.apply_job("limited", "true", resources={"memory": "100MiB", "limit": "hard"})
    assert "hard is not enforced on this node" in scene.leader.cli("job", "wait", "limited").stderr
    stage.remove("jobs/limited")


def nodes(stage: Stage) -> None:
    scene, path = stage.scene, f"cluster/nodes/{stage.scene.nodes()['w1']['id']}"
    worker = scene.workers["w1"]
    with full(worker, stage.cluster.root / "w1"):
        stage.shows("node w1", degraded("its disk is full"), degraded("1 node with a full disk"))

    scene.apply("idle")
    stage.shows("service idle", WELL)
    scene.change("PUT", f"{path}/drain", {"draining": True})
    # There is no other node.
    stage.shows("node w1", Expected("updating", "1 replica left"), degraded("service idle"))
    scene.change("PUT", f"{path}/drain", {"draining": False})

    worker.kill()
    stage.shows("node w1", alarm("down", "lease has expired"), degraded("1 Unreachable.*idle"))
    stage.remove("services/idle")
    stage.remove(f"{path}?force=true")


def servers(stage: Stage) -> None:
    cluster, tab = stage.cluster, stage.tab
    first, second, third = cluster.all
    cluster.lead(first)
    assert third.process is not None
    with full(third.process, third.data / "control"):
        stage.shows("server server-3", degraded("its disk is full"), degraded("disk of server 3"))

    for dead in (second, first):  # A follower, and the leader.
        cluster.lead(first)
        dead.kill()
        silent = degraded(f"server {dead.node_id} does not answer")
        stage.shows(f"server server-{dead.node_id}", alarm("down", "does not answer"), silent)
        expect(tab.main.locator(".tile", has_text="Servers")).to_contain_text("2 of 3")
        expect(tab.main.locator(".tile", has_text="Servers")).to_contain_text("can't lose any")
        tab.show("servers")
        expect(tab.row("Servers", dead.http).get_by_role("button")).to_have_count(0)
        expect(tab.main.get_by_role("button", name="Make leader")).to_have_count(1)
        if dead is second:
            cluster.restart(dead)
            stage.shows("server server-2", WELL)

    second.kill()
    stage.shows("cluster", alarm("down", "there is no leader"))
    tab.show("services")
    expect(tab.row("Services", "web").locator("[data-health]")).to_have_text("Unknown")
    cluster.restart(first)
    cluster.restart(second)
    stage.shows("cluster", WELL)
    expect(tab.main.locator(".heading")).to_contain_text("All well")


def test_all_places_show_the_same_verdict(tmp_path: Path) -> None:
    require(unshare="util-linux", mount="mount")
    # After a chance election a dead worker's lease lasts for the failover window.
    times = {"heartbeat_min_ttl": 3, "heartbeat_grace": 7, "failover_heartbeat_ttl": 30}
    cluster = AskedServers(tmp_path, 3, **times)
    with contextlib.closing(cluster), chromium() as browser:
        cluster.form()
        scene, tab = Scene(cluster), Tab(browser)
        scene.workers["w1"] = cluster.start_worker(
            "w1",
            cluster.token(),
            program=on_small_disk(tmp_path / "w1", ZLAYERD),
            more=["--set", f"services.ports={free_ports_for_replicas()}"],
        )
        tab.sign_in(sign_in_link(cluster[3]))
        stage = Stage(scene, Witnesses(cluster, cluster[3], tab), tmp_path)
        stage.shows("node w1", WELL)
        for part in (services, jobs, nodes, servers):
            part(stage)
        assert stage.states >= 20
        assert tab.errors == []
