"""Volumes on real workers: docs/guides/volumes.md."""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.services.counting_service import KEYS, started
from tests.cluster.support.operating import Operator
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import ApiError


def test_a_volume_outlives_versions_and_its_service_until_it_is_removed(operator: Operator) -> None:
    operator.deploy("kept", **KEYS)
    first = started(operator, "kept", 1)
    assert operator.deploy("kept", **KEYS, env={"A": "b"}).replicas[0].restarts == 0
    started(operator, "kept", 2)
    assert "lacks the volumes of kept (data)" in operator.refused("run", "--like", "kept", "false")
    assert "is in use" in operator.refused("volume", "rm", "kept.0.data", "--yes", "--force")
    operator.zlayerd("service", "rm", "kept", "--yes", "--wait")
    operator.restart("server")
    row = rf"kept\.0\.data +default +{first['node']} +\d.*B +unused"
    eventually(lambda: re.search(row, operator.zlayerd("volume", "ls")), within=PATIENCE, what=row)
    operator.deploy("neighbour", place={"node": first["node_id"]})
    with pytest.raises(ApiError, match="--accept-volume data"):
        operator.deploy("kept", **KEYS)
    operator.deploy("kept", accept_volumes=["data"], **KEYS)
    assert started(operator, "kept", 3)["path"] == first["path"]
    operator.zlayerd("service", "stop", "kept", "--wait")
    away = Path(first["path"]).rename(operator.folder / "away")
    operator.zlayerd("service", "start", "kept")
    why = "has lost its folder"
    eventually(lambda: why in operator.call("GET", "services/kept").text, within=PATIENCE, what=why)
    away.rename(first["path"])
    operator.zlayerd("service", "stop", "kept", "--wait")
    assert operator.shown("volume", "rm", "kept.0.data", "--yes")["data_deleted"]
    assert not Path(first["path"]).parent.exists()
    assert "there is no volume" in operator.refused("volume", "inspect", "kept.0.data")
    operator.zlayerd("service", "rm", "kept", "--yes", "--wait")
    operator.deploy("kept", **KEYS, place={"node": first["node_id"]})
    started(operator, "kept", 1)


def test_the_notes_of_a_change_explain_rollbacks_and_kept_volumes(
    operator: Operator, tmp_path: Path
) -> None:
    def notes(*words: str) -> str:
        return " ".join(operator.shown("service", *words, "--wait")["notes"])

    for version in "123":
        (tmp_path / "version").write_text(version)
        operator.deploy("told", **KEYS, artifact=str(tmp_path))
    first, again = notes("rollback", "told"), notes("rollback", "told")
    assert "1 to be replaced with version 2" in first
    assert "returning from version 3 to version 2, which differs in artifact" in first
    assert "made already" not in first
    assert "a rollback to version 2 was made already, and this goes no further" in again
    assert "its volumes stay" in notes("rm", "told", "--yes")
    operator.zlayerd("volume", "rm", "told.0.data", "--yes")


def test_a_rollback_after_a_changed_secret_returns_to_the_earlier_code(operator: Operator) -> None:
    def rolled_out(version: int, phase: str = "done") -> None:
        def is_done() -> bool:
            service = operator.service("rotated", wait=False)
            return (service.version, service.phase) == (version, phase)

        eventually(is_done, within=PATIENCE, what=f"version {version} is rolled out")

    operator.zlayerd("secret", "put", "rotated", input="old")
    for release in "12":
        operator.deploy("rotated", env={"RELEASE": release}, env_from_secret={"KEY": "rotated"})
        rolled_out(int(release))
    operator.zlayerd("secret", "put", "rotated", "--wait", input="new")
    rolled_out(2)
    notes = operator.call("POST", "services/rotated/rollback", json={}).json()["notes"]
    said = "from version 2 to version 1, which differs in env.RELEASE; it gets the current values"
    assert said in " ".join(notes)
    rolled_out(1, "rolled_back")
    again = operator.call("POST", "services/rotated/rollback", json={})
    assert "a rollback to version 1 was made already" in again.text
    operator.call("DELETE", "services/rotated").raise_for_status()


def test_a_slot_waits_for_the_node_of_its_volume(operator: Operator) -> None:
    def says(text: str) -> None:
        def message() -> str:
            return operator.service("bound", wait=False).message or ""

        eventually(lambda: text in message(), within=PATIENCE, what=message)

    node = operator.add_worker(labels={"disk": "ssd"})
    operator.deploy("bound", **KEYS, select="disk=ssd")
    operator.zlayerd("node", "label", "worker-1", "disk=ssd")
    told = operator.refused("node", "drain", node, "--deadline", "1s")
    assert re.search(r"volumes hold up the drain of .*: bound\.0\.data", told)
    assert operator.service("bound").ready == 1
    operator.zlayerd("node", "drain", node, "--force")
    says(f"volume bound.0.data is on node {node}")
    node_id = operator.shown("volume", "inspect", "bound.0.data")["node_id"]
    assert (
        "has the volumes bound.0.data" in operator.call("DELETE", f"cluster/nodes/{node_id}").text
    )
    operator.zlayerd("node", "remove", node, "--yes", "--force")
    says("zlayerd volume rm --force bound.0.data")
    assert "would start empty" in operator.refused("volume", "rm", "bound.0.data", "--yes")
    assert not operator.shown("volume", "rm", "bound.0.data", "--yes", "--force")["data_deleted"]
    assert started(operator, "bound", 1)["node"] == "worker-1"


def test_a_project_has_its_own_volumes_and_paths(operator: Operator, tmp_path: Path) -> None:
    token = operator.new_project("lab", "--allow-path", str(tmp_path))

    def apply(name: str, volume: dict[str, str]) -> Any:
        service = {"name": name, **KEYS, "volumes": {"data": volume}}
        return operator.call("PUT", f"services/{name}", token, json=service)

    assert "outside the paths of project lab" in apply("host", {"host": f"{tmp_path}2"}).text
    assert apply("host", {"host": str(tmp_path)}).is_success
    eventually((tmp_path / "starts").exists, within=PATIENCE, what="a start in the host's folder")
    (tmp_path / "link").symlink_to(operator.folder)
    for name, why in (("link", "is a link"), ("missing", "is not on this machine")):
        assert apply(name, {"host": str(tmp_path / name)}).is_success
        eventually(
            lambda name=name, why=why: why in operator.call("GET", f"services/{name}", token).text,
            within=PATIENCE,
            what=why,
        )
    operator.deploy("twin", **KEYS)
    assert apply("twin", {}).is_success
    assert started(operator, "twin", 1, token)["path"] != started(operator, "twin", 1)["path"]
    listed = operator.call("GET", "volumes", token).json()["items"]
    assert [(one["project"], one["name"]) for one in listed] == [("lab", "twin.0.data")]
    assert operator.call("DELETE", "volumes/twin.0.data?project=default", token).status_code == 403
