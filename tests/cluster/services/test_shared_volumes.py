"""Volumes that services and jobs share, on real workers: docs/guides/volumes.md."""

import io
import json
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.services.transfers import OTHER, connect
from tests.cluster.support.operating import Operator
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually, placeable
from tests.patience import LONG_PATIENCE, PATIENCE
from zlayer_native.errors import ConfigError, VolumeInUse

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

SHARED = {"shared": True}


def user(name: str, **keys: Any) -> dict[str, Any]:
    """A service that notes each of its starts in the volume `media`."""
    command = ["sh", "-ec", f"echo {name} >>$VOLUME_MEDIA/starts; exec sleep 600"]
    usual = {"exec": command, "volumes": {"media": SHARED}, "update": {"healthy_for": "0s"}}
    return {"name": name, **usual, **keys}


def wait_for_starts(folder: Path, *names: str) -> None:
    def read() -> list[str]:
        file = folder / "starts"
        return sorted(file.read_text().split()) if file.exists() else []

    eventually(lambda: read() == sorted(names), within=PATIENCE, what=lambda: str(read()))


def folder_on(operator: Operator, node: str) -> Path:
    return operator.folder / node / "worker/services/work/volumes/_media.0/media"


def test_a_shared_volume_is_moved_imported_lost_and_removed_after_its_last_user(
    operator: Operator, tmp_path: Path
) -> None:
    operator.zlayerd("node", "label", "worker-2", "disk=ssd")
    job = user("fill", kind="job", exec=["sh", "-c", "echo fill >>$VOLUME_MEDIA/starts"])
    del job["update"]
    web = user("web", replicas=2, needs=["fill"], volumes={"media": SHARED, "static": SHARED})
    db = user("db", volumes={"static": SHARED, "data": {}}, exec=["sleep", "600"])

    def write(*documents: dict[str, Any]) -> Path:
        for one in documents:
            (tmp_path / f"{one['name']}.json").write_text(json.dumps(one))
        return tmp_path

    with connect(operator) as api:
        write(job | {"select": "disk!=ssd"}, web, db | {"select": "disk=ssd"})
        with pytest.raises(ConfigError, match="db, fill, web share volumes"):
            api.apply(tmp_path)
        assert (api.services.list(), api.jobs.list(), api.volumes.list()) == ([], [], [])

        # The job is the first to start, and could run anywhere.
        api.apply(write(job), wait=True, timeout=LONG_PATIENCE)
        wait_for_starts(folder_on(operator, "worker-2"), "fill", "web", "web")
        media = api.volumes.get("media")
        assert (media.shared, media.users, media.state) == (True, ("fill", "web"), "in_use")
        assert "for db" in operator.refused("volume", "move", "media", "--to", "worker-1", "--yes")
        with pytest.raises(VolumeInUse, match="stop or remove its users first"):
            api.volumes.remove("media", force=True)

        operator.apply(db)
        operator.zlayerd("node", "drain", "worker-2", "--move-volumes")
        api.undrain("worker-2")
        here = folder_on(operator, OTHER["worker-2"])
        wait_for_starts(here, "fill", *["web"] * 4)
        own = {(one.name, one.node) for one in api.volumes.list() if one.state != "found"}
        assert own == {(name, "worker-1") for name in ("media", "static", "db.0.data")}
        assert not folder_on(operator, "worker-2").exists()

        api.volumes.export("media", archive := io.BytesIO(), live=True)
        (here / "newer").touch()
        api.volumes.import_("media", io.BytesIO(archive.getvalue()))
        wait_for_starts(here, "fill", *["web"] * 6)
        assert not (here / "newer").exists()

        operator.zlayerd("service", "rm", "web", "--yes", "--wait")
        shutil.move(here, away := operator.folder / "away")
        api.services.apply(user("late"), accept_volumes=["media"])

        def reason() -> str:
            return str(operator.call("GET", "services/late").json()["verdict"]["reason"])

        eventually(lambda: "volume import media" in reason(), within=PATIENCE, what=reason)
        assert not here.exists()
        away.rename(here)
        wait_for_starts(here, "fill", "late", *["web"] * 6)

        operator.zlayerd("service", "rm", "late", "--yes", "--wait")
        assert api.volumes.get("media").state == "unused"
        api.volumes.remove("media")
        assert not here.exists()


@pytest.mark.slow
def test_in_mode_static_every_node_learns_of_a_shared_volume_and_its_move(tmp_path: Path) -> None:
    with closing(StaticNodes(tmp_path, 2, threshold=60)) as nodes:
        nodes.form()
        first, second = nodes.all

        def can_all_run_replicas() -> bool:
            views = (one.get("/api/v1/cluster/nodes")["items"] for one in nodes.all)
            return all(len(placeable(view)) == 2 for view in views)

        def post(path: str, body: object, method: str = "POST") -> None:
            answer = second.client.request(method, path, json=body, timeout=LONG_PATIENCE)
            assert answer.is_success, answer.text

        eventually(can_all_run_replicas, within=PATIENCE, what="all nodes know all inventories")
        post("/api/v1/secrets", {"values": {"a": "YQ==", "b": "Yg=="}})
        volumes = {"media": SHARED, "static": SHARED}
        web = user("web", volumes=volumes, env_from_secret={"A": "a", "B": "b"})
        post("/api/v1/services/web", web, "PUT")
        path = "services/work/volumes/_media.0/media"
        here = eventually(
            lambda: second.client.get("/api/v1/volumes/media").json().get("node_id"),
            within=PATIENCE,
            what="a volume",
        )
        source, target = nodes[here], second if here == first.node_id else first
        wait_for_starts(source.data / path, "web")
        post("/api/v1/volumes/static/move", {})
        wait_for_starts(target.data / path, "web", "web")
        post("/api/v1/services/worker?accept_volumes=media", user("worker"), "PUT")
        wait_for_starts(target.data / path, "web", "web", "worker")
