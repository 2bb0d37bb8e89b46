"""A volume stops answering between two tasks, when only the guard is involved."""

from tests.cluster.containers.rig import MARKS, Rig
from tests.hanging_mount import HangingMount
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = MARKS


def test_a_container_stuck_on_a_hanging_volume_reports_why_and_can_be_cancelled(rig: Rig) -> None:
    keys = {"sandbox": True, **rig.on("root")}
    (local := rig.cluster.root / "local").mkdir()

    def described() -> str:
        return str(rig.server.get("/api/v1/jobs/stuck"))

    with HangingMount(rig.cluster.root) as mount:
        (mount.source / "data").mkdir()
        script = "touch began$TASK_INDEX; until [ -e go ]; do sleep 0.05; done"
        places = {"workdir": str(local), "volumes": {"data": {"host": f"{mount.path}/data"}}}
        rig.declare("jobs", "stuck", script, count=2, parallel=1, **places, **keys)
        eventually((local / "began0").exists, within=PATIENCE, what=described)
        mount.hang(is_killable=False)
        (local / "go").touch()
        why = "no answer from the file system of a volume"
        eventually(lambda: why in described(), within=PATIENCE, what=described)
        assert rig.output("beside", "echo ran", **keys) == "ran"
        rig.api.jobs.cancel("stuck")
        eventually(
            lambda: rig.server.get("/api/v1/jobs/stuck")["run"]["ended_ms"],
            within=PATIENCE,
            what=described,
        )
        mount.resume()
        assert rig.output("after", "ls began*", **places, **keys) == "began0"
