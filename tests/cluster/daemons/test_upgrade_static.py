"""`zlayerd upgrade` with real nodes of mode `static`. Only the steps on the machines are faked."""

import signal
from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.support.static_nodes import StaticNodes, states
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.cli.verbs.upgrade.fakes import make_wheel
from zlayer_native.cli.verbs.upgrade import command, procedure
from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import Findings, MachineFailed, UnitState
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ConfigError
from zlayer_native.node.temporary.settling import LEVEL_MAX

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(400)]


class LocalMachines:
    """Stands for `Machines`, and restarts the test's processes."""

    def __init__(self, nodes: StaticNodes) -> None:
        self._nodes = nodes
        self.is_wheel_broken = True
        self.restarted: list[int] = []
        self.claimed: set[int] = set()

    def claim(self, daemon: Daemon, *_: object) -> str:
        self.claimed.add(daemon.id)
        return ""

    def check(self, *_: object) -> Findings:
        return Findings(
            levels=[1, LEVEL_MAX],
            keeps_replicas=True,
            has_wheel=False,
            runs_wheel=False,
            is_stopped=False,
        )

    def install(self, _daemon: Daemon) -> bool:
        return False

    def restart(self, daemon: Daemon, **_: bool) -> UnitState:
        assert self.claimed == {1, 2, 3}
        node = self._nodes[daemon.id]
        assert all(other.status()["feature_level"]["held"] for other in self._nodes.others(node))
        assert node.process is not None
        node.process.popen.send_signal(signal.SIGUSR2)
        node.process.popen.wait(PATIENCE)
        if self.is_wheel_broken:
            raise MachineFailed(daemon, "zlayerd did not start")
        self._nodes.start(node)
        self.restarted.append(daemon.id)
        return self.unit_state(daemon)

    def unit_state(self, _daemon: Daemon) -> UnitState:
        return UnitState(restarts=0, is_active=True)


def test_every_node_holds_its_level_until_finish(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    with closing(StaticNodes(tmp_path)) as nodes:
        nodes.form()
        nodes.wait_ready()
        nodes.wait_secret_shared(nodes[1])
        machines = LocalMachines(nodes)
        monkeypatch.setattr(command, "Machines", lambda *_: machines)
        monkeypatch.setattr(procedure, "_STEADY_SECS", 0)
        monkeypatch.setattr(procedure, "SETTLE_SECS", nodes.threshold)
        wheel = make_wheel(tmp_path, nodes[1].status()["version"])
        token = nodes[1].client.headers["authorization"].removeprefix("Bearer ")
        one = Remote(addr=f"http://{nodes[1].http}", token=token)
        every = Remote(addr=",".join(f"http://{node.http}" for node in nodes.all), token=token)

        def held() -> set[bool]:
            return {node.status()["feature_level"]["held"] for node in nodes.all}

        with pytest.raises(ConfigError, match=r"node 2 .* --addr must list them all"):
            command.upgrade(one, wheel, backup_dir=tmp_path, yes=True)
        assert held() == {False}
        with pytest.raises(MachineFailed, match="did not start"):
            command.upgrade(every, wheel, backup_dir=tmp_path, yes=True)
        eventually(lambda: states(nodes[1])[1] != "Ready", within=PATIENCE, what="a failed probe")
        machines.is_wheel_broken = False
        command.upgrade(every, wheel, backup_dir=tmp_path, watch="1s", yes=True)
        assert machines.restarted == [2, 3, 1]
        with pytest.raises(ConfigError, match="--addr must list them all"):
            command.upgrade(one, finish=True)
        assert held() == {True}
        command.upgrade(every, finish=True, watch="1s", yes=True)
        assert held() == {False}
