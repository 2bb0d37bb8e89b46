"""Members whose tokens have accounts of their own, and the policy of their project."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cluster.projects.team import team
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from zlayer_native import InvalidRequest, NotOwner

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root runs programs as other accounts"),
]

SLEEP = {"exec": ["sleep", "3600"]}


@pytest.fixture(scope="module")
def lab() -> Iterator[SimpleNamespace]:
    with team() as (cluster, admin):
        cluster.folder.chmod(0o711)
        admin.ask("POST", "projects", {"name": "lab", "user": "nobody"})
        ada, bob = admin.invite("ada", "lab", user="daemon"), admin.invite("bob", "lab", user="bin")
        yield SimpleNamespace(admin=admin, ada=ada, bob=bob, eve=admin.invite("eve", "lab"))


def test_a_shared_job_runs_as_its_author_and_its_files_stay_private(
    lab: SimpleNamespace, tmp_path: Path
) -> None:
    script = "id -un; ls; echo private > note"
    assert lab.ada.run("train", script) == ["daemon"]
    assert lab.bob.http.post("/api/v1/jobs/train/trigger").status_code == 400
    code, said = lab.bob.cli("cp", "train.0:note", str(tmp_path / "taken"))
    assert code == 5, said
    assert "train runs as the account daemon of token ada" in said
    assert lab.ada.cli("cp", "train.0:note", str(tmp_path / "own"))[0] == 0
    assert lab.bob.run("train", script) == ["bin"]
    assert lab.eve.run("train", script) == ["nobody"]
    assert [one.name for one in tmp_path.iterdir()] == ["own"]


def test_only_the_owner_or_an_admin_can_access_a_service_and_its_volume(
    lab: SimpleNamespace, tmp_path: Path
) -> None:
    lab.ada.serve("notebook", volumes={"data": {}})
    assert lab.ada.cli("exec", "notebook", "--", "id", "-un") == (0, "daemon")
    assert lab.admin.cli("exec", "lab/notebook", "--", "id", "-un") == (0, "daemon")
    for words in (
        ("exec", "notebook", "--", "true"),
        ("volume", "export", "notebook.0.data", "--file", str(tmp_path / "taken.tar")),
        ("volume", "move", "notebook.0.data", "--yes"),
        ("service", "rm", "notebook", "--yes", "--force"),
    ):
        code, said = lab.bob.cli(*words)
        assert code != 0
        assert "only ada or an admin may" in said
    made = lab.admin.ask("POST", "cluster/api-tokens", {"name": "olga", "scope": "operate"})
    answer = lab.admin.http.post(
        "/api/v1/volumes/lab..notebook.0.data/move",
        json={},
        headers={"authorization": f"Bearer {made['secret']}"},
    )
    assert (answer.status_code, "?project=" in answer.text) == (403, True), answer.text


def test_a_volume_keeps_its_owner_when_no_version_declares_it(
    lab: SimpleNamespace, tmp_path: Path
) -> None:
    lab.ada.serve("diary", volumes={"data": {}})
    lab.ada.serve("diary")
    export = ("volume", "export", "diary.0.data", "--file", str(tmp_path / "taken.tar"))
    assert "only ada or an admin may" in lab.bob.cli(*export)[1]
    assert lab.ada.cli("service", "rm", "diary", "--yes", "--wait")[0] == 0
    assert lab.bob.http.delete("/api/v1/volumes/diary.0.data").status_code == 403
    with pytest.raises(InvalidRequest, match="belongs to the account daemon of token ada"):
        lab.bob.serve("diary", volumes={"data": {}})
    assert lab.ada.http.delete("/api/v1/volumes/diary.0.data").is_success


def test_a_shared_volume_is_also_restricted_to_its_owner(lab: SimpleNamespace) -> None:
    volumes = {"notes": {"shared": True}}
    assert lab.ada.run("note", "stat -c %U $VOLUME_NOTES", volumes=volumes) == ["daemon"]
    assert lab.bob.http.delete("/api/v1/volumes/notes").status_code == 403
    with pytest.raises(InvalidRequest, match="only ada or an admin may"):
        lab.bob.run("peek", "ls $VOLUME_NOTES", volumes=volumes)


def test_a_service_that_a_colleague_takes_over_starts_in_an_empty_folder(
    lab: SimpleNamespace,
) -> None:
    lab.ada.serve("board", "touch note")
    lab.ada.api.exec("board", ["touch", "note"])
    lab.bob.serve("board")
    assert lab.bob.cli("exec", "board", "--", "sh", "-c", "id -un; ls") == (0, "bin")


def test_an_account_that_the_node_lacks_is_named(lab: SimpleNamespace) -> None:
    ghost = lab.admin.invite("ghost", "lab", user="no-such-account")
    ghost.api.jobs.apply({"name": "haunt", "exec": ["true"]})
    eventually(
        lambda: "there is no user no-such-account" in json.dumps(ghost.ask("GET", "jobs/haunt")),
        within=LONG_PATIENCE,
        what="the reason",
    )
    ghost.api.jobs.remove("haunt")


def test_several_jobs_and_all_of_an_owner_are_cancelled_at_once(lab: SimpleNamespace) -> None:
    def queued() -> set[str]:
        return {one.name for one in lab.ada.api.queue() if one.name.startswith("sleep-")}

    for who, name in ((lab.ada, "a"), (lab.ada, "b"), (lab.ada, "c"), (lab.bob, "d")):
        who.api.jobs.apply({"name": f"sleep-{name}", **SLEEP})
    code, said = lab.ada.cli("job", "cancel", "sleep-a", "sleep-d", "sleep-b", "--wait")
    assert code != 0
    assert "belongs to bob" in said
    eventually(lambda: queued() == {"sleep-c", "sleep-d"}, within=LONG_PATIENCE, what="two ends")
    assert lab.ada.cli("job", "cancel", "--owner", "ada", "--wait")[0] == 0
    eventually(lambda: queued() == {"sleep-d"}, within=LONG_PATIENCE, what="the third end")
    (entry,) = (one for one in lab.ada.api.queue() if one.name == "sleep-d")
    assert entry.command == "sleep 3600"


def test_a_service_that_a_colleague_waits_for_is_removed_only_by_force(
    lab: SimpleNamespace,
) -> None:
    lab.ada.api.services.apply({"name": "db", "replicas": 0, **SLEEP})
    lab.bob.api.jobs.apply({"name": "report", "needs": ["db"], **SLEEP})
    with pytest.raises(NotOwner, match="report, which belongs to bob"):
        lab.ada.api.services.remove("db")
    lab.ada.api.services.remove("db", force=True)


def test_the_project_policy_applies_to_jobs_and_an_update_keeps_other_settings(
    lab: SimpleNamespace,
) -> None:
    policy = ("--max-time", "2h", "--default", "cpu=0.1,memory=8MiB", "--owner-quota", "gpu=2")
    assert lab.admin.cli("project", "create", "strict", *policy, "--no-services")[0] == 0
    shown = lab.admin.ask("PUT", "projects/strict", {"defaults": {"memory": None}})
    settings = [shown[key] for key in ("max_time_ms", "defaults", "owner_quota", "no_services")]
    assert settings == [7_200_000, {"cpu": 0.1}, {"gpu": 2}, True]
    kim = lab.admin.invite("kim", "strict")
    kim.api.jobs.apply({"name": "plain", "exec": ["true"]})
    spec = kim.ask("GET", "jobs/plain")["spec"]
    assert (spec["timeout"], spec["resources"]["cpu"]) == ("2h", 0.1)
    with pytest.raises(InvalidRequest, match="timeout: at most 2h in project strict, got 1d"):
        kim.api.jobs.apply({"name": "long", "timeout": "1d", **SLEEP})
    wrong = lab.admin.http.put("/api/v1/projects/strict", json={"defaults": {"gpu": 1}})
    assert "expected cpu or memory, got gpu" in wrong.text
