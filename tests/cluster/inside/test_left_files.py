"""Files that tasks leave on their node are listed, can be copied, and are deleted later."""

import re
import shlex
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.caller import AS_ROOT, Caller, open_folder, tree, write_tree
from tests.cluster.support.servers import Servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import InvalidRequest, Refused

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

WORKER = ["--set", "services.kept_files_size=30MiB"]
DAY_MS = 86_400_000


@pytest.fixture(scope="module")
def running() -> Iterator[Servers]:
    with open_folder() as root, closing(Servers(root, 1, heartbeat_grace=300)) as found:
        found.form()
        found.start_worker("a", found.token(), more=WORKER)
        found.wait_settled()
        yield found


@pytest.fixture(scope="module")
def caller(running: Servers) -> Iterator[Caller]:
    with Caller(running[1]) as found:
        yield found


def run_of(caller: Caller, name: str) -> dict[str, Any]:
    return caller.server.get(f"/api/v1/jobs/{name}")["run"]


def kept_ms(caller: Caller, name: str) -> int:
    run = run_of(caller, name)
    return run["kept_until_ms"] - run["ended_ms"]


def copied(caller: Caller, source: str, to: Path, **how: Any) -> dict[str, str]:
    caller.api.cp(source, to, **how)
    return tree(to)


def on_worker(running: Servers, name: str) -> list[Path]:
    services = running.started_workers["a"].data / "worker/services"
    return [*services.glob(f"kept/{name}.*"), *services.glob(f"work/kept/{name}.*")]


def test_only_new_and_changed_artifact_files_are_kept_until_the_job_is_removed(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    shipped = {"same": "same", "lib/same": "same", "edited": "old", "data/moved": "moved"}
    code = write_tree(tmp_path / "code", shipped)
    script = "printf new >edited; mv data out; echo weights >'my model'; mkdir __pycache__"
    script += "; printf c >__pycache__/c"
    words = ("--name", "train", "--artifact", code, "--", "sh", "-c", script)
    exit_code, _, err = caller.cli("run", *words)
    named = "train: left my model, out/moved, edited (16B) on node a"
    assert (exit_code, named in err, "kept until" in err) == (0, True, True), err
    assert kept_ms(caller, "train") == 7 * DAY_MS
    for verb in ("wait", "ps"):
        assert named in caller.cli("job", verb, "train")[2]
    caller.shown(*shlex.split(re.findall("`zlayerd (.*?)`", err)[0]), cwd=tmp_path)
    assert (tmp_path / "my model").read_text() == "weights\n"

    left = {"edited": "new", "out/moved": "moved", "my model": "weights\n", "__pycache__/c": "c"}
    eventually(lambda: len(on_worker(running, "train")) == 2, within=PATIENCE, what="it is reduced")
    assert copied(caller, "train:.", tmp_path / "all") == left
    with pytest.raises(Refused, match="same: no such file or folder among the new and changed"):
        caller.api.cp("train.0:same", tmp_path)
    caller.remove("jobs", "train")
    eventually(lambda: not on_worker(running, "train"), within=PATIENCE, what="it is deleted")


def test_a_run_without_new_files_reports_and_keeps_none(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    code = write_tree(tmp_path, {"same": "same"})
    exit_code, _, err = caller.cli("run", "--name", "quiet", "--artifact", code, "--", "true")
    assert (exit_code, "quiet: left" in err, "kept until" in err) == (0, False, False)
    assert kept_ms(caller, "quiet") == DAY_MS // 24
    eventually(lambda: not on_worker(running, "quiet"), within=PATIENCE, what="nothing is kept")
    with pytest.raises(Refused, match="is not running, and its node has kept no files of it"):
        caller.api.cp("quiet.0:same", tmp_path)


def test_a_run_is_kept_until_its_outputs_are_fetched(caller: Caller, tmp_path: Path) -> None:
    words = ("--name", "friday", "--keep-for", "30d", "--fetch", "model", "--", "touch", "model")
    caller.shown("run", "--detach", *words)
    assert "left" not in caller.ended("friday")["run"]
    assert kept_ms(caller, "friday") == 30 * DAY_MS
    caller.api.jobs.fetch("friday", tmp_path)
    assert DAY_MS <= kept_ms(caller, "friday") < 2 * DAY_MS


def test_each_task_with_outputs_keeps_its_own_folder(caller: Caller, tmp_path: Path) -> None:
    script = "echo $TASK_INDEX | tee score >forgotten"
    job = caller.job("sweep", script, count=3, parallel=1, outputs=["score"])
    assert (job["run"]["left"]["files"], job["run"]["left"]["names"]) == (3, ["forgotten"])
    for task in range(3):
        wanted = dict.fromkeys(("score", "forgotten"), f"{task}\n")
        assert copied(caller, f"sweep.{task}:.", tmp_path / str(task)) == wanted
    with pytest.raises(InvalidRequest, match=r"name one of its tasks, such as sweep\.0"):
        caller.api.cp("sweep:score", tmp_path)


def test_each_task_of_an_array_keeps_its_own_files(caller: Caller, tmp_path: Path) -> None:
    job = caller.job("array", "echo $TASK_INDEX >>ran", count=12, parallel=3)
    assert job["run"]["left"]["files"] == 12
    for task in range(12):
        assert copied(caller, f"array.{task}:.", tmp_path / str(task)) == {"ran": f"{task}\n"}


def test_a_retry_and_a_later_run_start_in_a_clean_folder(caller: Caller, tmp_path: Path) -> None:
    caller.job("retried", "echo $JOB_RUN $TASK_ATTEMPT >>ran; [ $TASK_ATTEMPT = 2 ]", retries=1)
    caller.api.jobs.wait(caller.api.jobs.trigger("retried"))
    assert copied(caller, "retried.0:.", tmp_path / "left") == {"ran": "2 2\n"}


def test_a_cancelled_task_keeps_its_files(caller: Caller, tmp_path: Path) -> None:
    script = f"echo cells >notebook; touch {tmp_path}/up; sleep 600"
    job = {"name": "lab", "exec": ["sh", "-c", script]}
    caller.api.jobs.apply(job | {"artifact": str(write_tree(tmp_path / "code", {"a": "a"}))})
    eventually((tmp_path / "up").exists, within=PATIENCE, what="the task runs")
    caller.api.jobs.cancel("lab")
    assert caller.ended("lab")["run"]["left"]["names"] == ["notebook"]
    assert copied(caller, "lab.0:.", tmp_path / "back") == {"notebook": "cells\n"}


def test_a_job_name_can_be_reused_while_the_earlier_runs_files_are_kept(
    caller: Caller, tmp_path: Path
) -> None:
    keys = {"temporary": True, "keep_for": "1s", "keep_results_for": "1d"}
    caller.job("again", "echo $JOB_RUN >>model", **keys)
    words = ("run", "--name", "again", "--", "sh", "-c", "echo $JOB_RUN | tee -a model")
    eventually(lambda: caller.cli(*words)[:2] == (0, b"2\n"), within=PATIENCE, what="it is free")
    for run in (1, 2):
        assert copied(caller, "again:.", tmp_path / str(run), run=run) == {"model": f"{run}\n"}
    assert "again exists already" in caller.cli(*words)[2]


def test_a_path_stays_in_the_folders_of_the_task(caller: Caller, tmp_path: Path) -> None:
    outside = write_tree(tmp_path, {"other": "other"}) / "other"
    caller.job("links", f"echo m >m; ln -s $PWD/m latest; ln -s {outside} out")
    caller.api.cp("links:latest", tmp_path)
    assert (tmp_path / "latest").read_text() == "m\n"
    for path in ("out", "../sweep.0", outside):
        with pytest.raises(Refused, match=r"leads outside the folder|is in no folder"):
            caller.api.cp(f"links:{path}", tmp_path / "copy")


@AS_ROOT
def test_in_a_project_files_are_read_with_its_account(caller: Caller, tmp_path: Path) -> None:
    caller.shown("project", "create", "lab", "--user", "nobody")
    script = "echo m | tee model >closed; chmod 0 closed"
    caller.shown("run", "--project", "lab", "--name", "mine", "--", "sh", "-c", script)
    code, _, err = caller.cli("cp", "--project", "lab", "mine.0:.", tmp_path)
    assert (code, "left out closed: Permission denied" in err) == (3, True), err
    assert tree(tmp_path) == {"model": "m\n"}


def test_files_survive_a_killed_worker_and_the_oldest_are_deleted_to_free_space(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    code = str(write_tree(tmp_path / "code", {"a": "a"}))
    large = "head -c 20000000 /dev/urandom >model"
    caller.api.jobs.wait(
        caller.api.jobs.apply({"name": "old", "exec": ["sh", "-c", large], "artifact": code})
    )
    script = f"touch {tmp_path}/up; until [ -e {tmp_path}/go ]; do sleep 0.02; done; {large}"
    caller.api.jobs.apply({"name": "new", "exec": ["sh", "-c", script], "artifact": code})
    eventually((tmp_path / "up").exists, within=PATIENCE, what="the task runs")
    (worker := running.started_workers["a"]).signal(signal.SIGKILL)
    eventually(lambda: not worker.is_up, within=PATIENCE, what="it has ended")
    running.start_worker("a", None, more=WORKER)
    running.wait_settled()
    caller.api.cp("old:model", tmp_path)
    (tmp_path / "go").touch()

    assert caller.ended("new")["run"]["left"]["names"] == ["model"]
    eventually(lambda: run_of(caller, "old")["left"]["deleted"], within=PATIENCE, what="it goes")
    events = [one for one in caller.server.events(0) if one["kind"] == "files_deleted"]
    assert [one["service"] for one in events].count("old") == 1
    with pytest.raises(Refused, match="deleted its files to make room"):
        caller.api.cp("old:model", tmp_path)
    caller.api.cp("new:.", tmp_path / "new")
    assert [one.name for one in (tmp_path / "new").iterdir()] == ["model"]
