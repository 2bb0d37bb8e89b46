"""Task outputs are stored on the servers, fetched by the caller, and deleted."""

import json
import os
import pwd
import re
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.caller import (
    AS_ROOT,
    Caller,
    ServersWithLimits,
    open_folder,
    tree,
    write_tree,
)
from tests.cluster.support.servers import Servers
from tests.folders import paths_below
from tests.harness import Cluster, eventually
from tests.patience import PATIENCE
from zlayer_native.errors import Refused

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

LIMITS = {"max_outputs_per_job": "1MiB"}
WORKER = ["--set", "services.max_unpacked_size=2MiB"]


@pytest.fixture(scope="module")
def running() -> Iterator[Servers]:
    # A lease outlasts the restart of a worker, on a busy machine too.
    with (
        open_folder() as root,
        closing(ServersWithLimits(root, 1, LIMITS, heartbeat_grace=300)) as found,
    ):
        found.form()
        found.start_worker("a", found.token(), more=WORKER)
        found.wait_settled()
        yield found


@pytest.fixture(scope="module")
def caller(running: Servers) -> Iterator[Caller]:
    with Caller(running[1]) as found:
        yield found


def fetched(caller: Caller, name: str, folder: Path, **how: bool) -> dict[str, str]:
    caller.api.jobs.fetch(name, folder / name, **how)
    return tree(folder / name)


def test_each_attempt_starts_in_an_empty_folder_with_an_empty_tmpdir(
    caller: Caller, tmp_path: Path
) -> None:
    script = """
    seen=$(ls -A . "$TMPDIR" | grep -v -e :$ -e ^$); echo "$TASK_INDEX $TASK_ATTEMPT $seen" >>out
    mkdir -p other/deep; chmod 500 other; touch "$TMPDIR/scratch" && [ $TASK_ATTEMPT = 2 ]
    """
    job = caller.job("clean", script, count=2, parallel=1, retries=1, outputs=["out"])
    assert job["run"]["state"] == "succeeded"
    caller.shown("job", "get", "clean", "--to", tmp_path / "new")
    assert tree(tmp_path / "new") == {"0/out": "0 2 \n", "1/out": "1 2 \n"}


def test_tasks_without_outputs_have_a_tmpdir_of_their_own(caller: Caller, tmp_path: Path) -> None:
    script = '[ -z "$(ls -A "$TMPDIR")" ] && touch "$TMPDIR/scratch" && echo "$TMPDIR" >>folders'
    job = caller.job("scratch", script, count=4, parallel=2, workdir=str(tmp_path))
    folders = set((tmp_path / "folders").read_text().split())
    assert (job["run"]["state"], len(folders)) == ("succeeded", 4)
    eventually(lambda: not any(map(os.path.exists, folders)), within=PATIENCE, what="they are gone")


def test_each_attempt_starts_in_a_clean_copy_of_the_artifact(
    caller: Caller, tmp_path: Path
) -> None:
    code = write_tree(tmp_path / "code", {"log": "shipped\n", "gone": ""})
    script = "rm gone && mkdir new && echo $TASK_INDEX >>log && [ $TASK_ATTEMPT = 2 ]"
    words = ("-n", "2", "--parallel", "1", "--retries", "1", "--artifact", code, "--fetch", "log")
    (here := tmp_path / "here").mkdir()
    caller.shown("run", *words, "--", "sh", "-c", script, cwd=here)
    assert tree(here) == {"0/log": "shipped\n0\n", "1/log": "shipped\n1\n"}


def test_a_file_that_the_task_did_not_change_replaces_no_local_one(
    caller: Caller, tmp_path: Path
) -> None:
    shipped = {"r/edited": "old", "r/written": "old", "r/deleted": "old", "model": "old"}
    here = write_tree(tmp_path / "here", shipped)
    os.utime(here / "model", (1000, 1000))
    # The worker is this machine, so the task can stand in for the person who works meanwhile.
    script = f"printf mine >{here}/r/edited; rm {here}/r/deleted; printf new >r/written"
    words = ("--artifact", ".", "--fetch", "r", "--fetch", "./model")
    code, _, err = caller.cli("run", *words, "--", "sh", "-c", script, cwd=here)
    assert (code, tree(here)) == (0, shipped | {"r/edited": "mine", "r/written": "new"})
    assert (here / "model").stat().st_mtime == 1000
    assert "the task did not change model: it is the file that was uploaded" in err
    assert err.endswith("not replaced by the uploaded copy, which differs: r/edited")


def test_run_hints_at_sbatch_and_artifact_for_a_local_script(
    caller: Caller, tmp_path: Path
) -> None:
    write_tree(tmp_path, {"job.sh": "#!/bin/sh\n#SBATCH --mem 1G\nexit 2\n"})
    directives, shipping = "lines of job.sh; `zlayerd sbatch` reads them", "add `--artifact .`"
    for words in ((), ("--artifact", ".")):
        err = caller.cli("run", *words, "--", "sh", "job.sh", cwd=tmp_path)[2]
        assert (directives in err, shipping in err) == (True, not words), err


def test_a_workdir_is_never_cleaned(caller: Caller, tmp_path: Path) -> None:
    own = write_tree(tmp_path / "own", {"kept": "kept"})
    keys = {"count": 2, "parallel": 1, "outputs": ["out"], "workdir": str(own)}
    caller.job("own-folder", "echo $TASK_INDEX >>out", **keys)
    assert fetched(caller, "own-folder", tmp_path) == {"0/out": "0\n", "1/out": "0\n1\n"}
    assert tree(own) == {"kept": "kept", "out": "0\n1\n"}


def test_patterns_take_folders_and_links_and_may_match_nothing(
    caller: Caller, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    script = "mkdir -p r/3; echo x >r/3/.x; ln -s 3 r/latest; echo a >a.csv; touch b.txt"
    script += "; ln -s /var/log/tool r/debug.log"
    caller.job("patterns", script, outputs=["r/**", "*.csv", "*.none"])
    wanted = {"0/r/3/.x": "x\n", "0/r/latest": "-> 3", "0/a.csv": "a\n"}
    assert fetched(caller, "patterns", tmp_path) == wanted
    assert "patterns: no file matched *.none" in caplog.text
    words = ("--fetch", "*.pth", "--fetch", "*.pt", "--fetch", "x/**")
    code, _, err = caller.cli("run", *words, "--", "touch", "m.pt", cwd=tmp_path)
    assert (code, re.findall(r"no file matched (\S+)", err)) == (0, ["*.pth", "x/**"])


def test_a_task_is_named_as_for_exec_and_an_exact_name_wins(caller: Caller, tmp_path: Path) -> None:
    caller.job("sweep", "echo task $TASK_INDEX | tee out", count=2, outputs=["out"])
    caller.job("sweep.0", "echo exact >out", outputs=["out"])
    for name in ("sweep.1", "sweep.0"):
        caller.shown("job", "get", name, cwd=tmp_path)
    assert tree(tmp_path) == {"out": "task 1\n", "0/out": "exact\n"}
    assert caller.shown("job", "logs", "sweep.1") == caller.shown("job", "logs", "sweep", "1")


def test_fetch_and_logs_accept_a_change_in_place_of_its_run(caller: Caller, tmp_path: Path) -> None:
    jobs = caller.api.jobs
    job = {"name": "twice", "exec": ["sh", "-c", "echo $RANDOM$$ | tee out"], "outputs": ["out"]}
    jobs.wait(first := jobs.apply(job))
    jobs.wait(second := jobs.trigger("twice"))
    for change in (first, second):
        jobs.fetch(change, tmp_path, 0)
        (line,) = (line.text for line in jobs.logs(change) if line.stream == "stdout")
        assert (tmp_path / "out").read_text() == f"{line}\n"


@pytest.mark.parametrize(
    ("name", "script", "why"),
    [
        ("missing", "touch other", "the task did not write out"),
        ("large", "head -c 3000000 /dev/zero >out", "services.max_unpacked_size is 2097152"),
    ],
)
def test_outputs_that_are_refused_fail_the_task(
    caller: Caller, tmp_path: Path, name: str, script: str, why: str
) -> None:
    job = caller.job(name, script, outputs=["out"])
    assert job["run"]["state"] == "failed"
    assert why in str(job["failures"])
    with pytest.raises(Refused, match=f"{name} has no stored outputs"):
        fetched(caller, name, tmp_path)


def test_a_missing_output_does_not_lose_the_others(caller: Caller, tmp_path: Path) -> None:
    job = caller.job("typo", "echo trained >model", outputs=["model", "out"])
    assert job["run"]["state"] == "failed"
    assert "the task did not write out" in str(job["failures"])
    with pytest.raises(Refused, match="typo: run 1 failed") as raised:
        fetched(caller, "typo", tmp_path)
    assert (raised.value.code, tree(tmp_path / "typo")) == ("incomplete", {"0/model": "trained\n"})
    assert fetched(caller, "typo", tmp_path, partial=True) == {"0/model": "trained\n"}
    codes = [
        caller.cli("job", "get", "typo", *flag, cwd=tmp_path)[0] for flag in ([], ["--partial"])
    ]
    assert codes == [3, 0]


def test_only_a_task_that_has_succeeded_replaces_local_files(
    caller: Caller, tmp_path: Path
) -> None:
    write_tree(tmp_path, {"0/model": "good", "1/model": "good"})
    script = "printf new | tee log >model; exit $TASK_INDEX"
    words = ("--name", "half", "-n", "2", "--fetch", "model", "--fetch", "log")
    code, _, err = caller.cli("run", *words, "--", "sh", "-c", script, cwd=tmp_path)
    assert (code, "its files are in half.1.failed/" in err) == (1, True), err
    new = ("0/model", "0/log", "half.1.failed/model", "half.1.failed/log")
    assert tree(tmp_path) == {"1/model": "good", **dict.fromkeys(new, "new")}


@pytest.mark.parametrize(
    ("name", "link", "why"),
    [
        ("outward", "ln -s /etc/passwd out/weights", "out/weights can't be stored"),
        ("inward", "touch w; ln -s ../w out/weights", "w, which is not among the outputs"),
    ],
)
def test_a_link_whose_target_is_not_stored_fails_the_task(
    caller: Caller, tmp_path: Path, name: str, link: str, why: str
) -> None:
    job = caller.job(name, f"mkdir out; echo trained >out/model; {link}", outputs=["out"])
    assert (job["run"]["state"], why in str(job["failures"])) == ("failed", True), job["failures"]
    assert fetched(caller, name, tmp_path, partial=True)["0/out/model"] == "trained\n"


def test_odd_entries_among_the_outputs_are_named(
    caller: Caller, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    script = r"""
    mkdir out; echo trained >out/model; ln -s $PWD/x out/latest; ln -s .. up; mkfifo out/pipe
    ln -s / "out/$(printf '\377\n.')"; ln -s . out/self
    """
    job = caller.job("odd", script, outputs=["out", "up", "up/x", "**/model"])
    assert job["run"]["state"] == "failed"
    stored = {"0/out/model": "trained\n", "0/out/self": "-> ."}
    assert fetched(caller, "odd", tmp_path, partial=True) == stored
    logged = caller.cli("job", "logs", "odd")[1].decode()
    for name in ("out/latest", "up", "up/x", r"out/\xff\n."):
        assert (f"left out {name}: " in logged, "odd/0/" + name[:5] in caplog.text) == (True, True)


def test_a_cancelled_task_keeps_what_it_saved_on_its_signal(caller: Caller, tmp_path: Path) -> None:
    script = f"trap 'echo saved >model; exit' TERM; touch {tmp_path}/up; sleep 600 & wait"
    (tmp_path / "job.json").write_text(
        json.dumps(
            {"name": "cut", "kind": "job", "exec": ["sh", "-c", script], "outputs": ["model"]}
        )
    )
    assert caller.cli("job", "apply", "-f", tmp_path / "job.json")[0] == 0
    eventually((tmp_path / "up").exists, within=PATIENCE, what="the task runs")
    code, out, err = caller.cli("job", "cancel", "cut", "--wait")
    assert (code, "cut: run 1 cancelled" in out.decode() + err) == (0, True)
    assert (
        f"task to {tmp_path}/cut/0" in caller.cli("job", "get", "cut", "--to", tmp_path / "cut")[2]
    )
    assert tree(tmp_path / "cut") == {"0/model": "saved\n"}


def test_changing_a_step_reruns_a_dependent_step_that_is_declared_before_it(
    caller: Caller, tmp_path: Path
) -> None:
    def apply(word: str, option: str) -> str:
        (tmp_path / "steps.yaml").write_text(
            "{name: last, kind: job, needs: first, outputs: [out],"
            " exec: [sh, -c, 'cp $TASK_NEEDS/first/0/out .']}\n---\n"
            f"{{name: first, kind: job, outputs: [out], exec: [sh, -c, 'echo {word} >out']}}"
        )
        code, out, err = caller.cli("job", "apply", "-f", tmp_path / "steps.yaml", option)
        assert (code, "unchanged" in err) == (0, False), err
        return out.decode()

    apply("old", "--wait")
    assert "last: would be version 1, run 2" in apply("new", "--dry-run")
    apply("new", "--wait")
    assert fetched(caller, "last", tmp_path) == {"0/out": "new\n"}


def test_fetch_does_not_mix_the_results_of_two_runs(caller: Caller, tmp_path: Path) -> None:
    caller.job("fewer", "echo $JOB_RUN >out", count=2, outputs=["out"])
    first = fetched(caller, "fewer", tmp_path)
    caller.job("fewer", "echo $JOB_RUN >out", count=1, outputs=["out"])
    with pytest.raises(Refused, match=f"{tmp_path}/fewer/1/ would look like a result of this run"):
        fetched(caller, "fewer", tmp_path)
    assert tree(tmp_path / "fewer") == first
    assert fetched(caller, "fewer", tmp_path, partial=True) == {"0/out": "2\n", "1/out": "1\n"}
    assert "job get fewer --run 1`" in caller.cli("job", "wait", "fewer", "--run", "1")[2]


def test_the_task_that_exceeds_the_quota_fails_and_the_others_keep_theirs(
    caller: Caller, tmp_path: Path
) -> None:
    script = "yes $TASK_INDEX | head -c 400000 >out"
    job = caller.job("quota", script, count=3, parallel=1, outputs=["out"])
    assert (job["run"]["succeeded"], job["run"]["failed"]) == (2, 1)
    assert "artifacts.max_outputs_per_job" in str(job["failures"])
    assert fetched(caller, "quota", tmp_path, partial=True) == {
        f"{n}/out": f"{n}\n" * 200_000 for n in (0, 1)
    }


def test_the_outputs_of_a_failed_last_attempt_are_kept(caller: Caller, tmp_path: Path) -> None:
    words = ("--name", "failing", "--retries", "1", "--fetch", "log", "--fetch", "model")
    script = "echo $TASK_ATTEMPT >log; exit 7"
    assert caller.cli("run", *words, "--", "sh", "-c", script, cwd=tmp_path)[0] == 7
    assert caller.cli("job", "get", "failing", "0", "--to", tmp_path / "again")[0] == 3
    assert tree(tmp_path) == {"log": "2\n", "again/log": "2\n"}


def test_a_failed_run_that_fetches_suggests_no_download(caller: Caller, tmp_path: Path) -> None:
    write_tree(tmp_path, {"task.sh": "touch log; exit $TASK_INDEX"})
    words = ("-n", "2", "--artifact", ".", "--fetch", "log", "--", "sh", "task.sh")
    code, _, err = caller.cli("run", *words, cwd=tmp_path)
    assert (code, set(tree(tmp_path))) == (1, {"task.sh", "0/log", "1/log"})
    assert "job get" not in err
    assert "will be uploaded next time as a change to the code" in err


@AS_ROOT
def test_outputs_are_read_with_the_rights_of_the_task(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    caller.job("modest", "id -u >out", outputs=["out"], user="nobody")
    assert fetched(caller, "modest", tmp_path) == {"0/out": f"{pwd.getpwnam('nobody').pw_uid}\n"}
    folder = write_tree(running.root / "of-root", {"out": "private"})
    (folder / "out").chmod(0o600)
    job = caller.job("denied", "true", outputs=["out"], user="nobody", workdir=str(folder))
    assert "Permission denied" in str(job["failures"])
    assert not job.get("stored")


@pytest.mark.parametrize("number", [signal.SIGUSR2, signal.SIGKILL])
def test_a_restarted_worker_finishes_storing_outputs(
    running: Servers, caller: Caller, tmp_path: Path, number: signal.Signals
) -> None:
    name, worker = number.name.lower(), running.started_workers["a"]
    script = f"""
    echo $TASK_INDEX >>{tmp_path}/ran; until [ -e {tmp_path}/go ]; do sleep 0.02; done
    echo {name} $TASK_INDEX >>out
    """
    caller.declare("jobs", name, script, count=2, parallel=1, outputs=["out"])
    eventually((tmp_path / "ran").exists, within=PATIENCE, what="the task runs")
    running[1].pause()
    try:
        (tmp_path / "go").touch()
        archives = worker.data / "worker/services/tasks"
        eventually(lambda: list(archives.glob("*.tar")), within=PATIENCE, what="it stores")
        worker.signal(number)
        eventually(lambda: not worker.is_up, within=PATIENCE, what="it has ended")
    finally:
        running[1].resume()
    running.start_worker("a", None, more=WORKER)
    assert caller.ended(name)["run"]["state"] == "succeeded"
    assert fetched(caller, name, tmp_path) == {f"{n}/out": f"{name} {n}\n" for n in (0, 1)}
    assert (tmp_path / "ran").read_text() == "0\n1\n"


def test_a_backup_has_the_outputs(caller: Caller, tmp_path: Path) -> None:
    caller.job("saved", "echo saved >out", outputs=["out"])
    backup = (tmp_path / "backup", "--artifacts", tmp_path / "artifacts")
    caller.shown("raft", "snapshot", "save", *backup)
    with closing(Cluster(tmp_path)) as restored:
        caller.shown("raft", "snapshot", "restore", *backup, "--data-dir", restored.data)
        restored.start_server()
        with Caller(restored) as other:
            assert fetched(other, "saved", tmp_path) == {"0/out": "saved\n"}


def test_missing_outputs_of_a_needed_step_raise_an_alarm_whose_advice_works(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    job = caller.job("prep", "echo $JOB_RUN >out", outputs=["out"])
    (running[1].data / "artifacts" / job["stored"]["0"]["sha256"]).unlink()
    code, _, err = caller.cli("job", "get", "prep", "--to", tmp_path / "gone")
    assert (code, "outputs of prep.0" in err, "`zlayerd job trigger prep" in err) == (4, True, True)
    caller.declare("jobs", "report", "cp $TASK_NEEDS/prep/0/out .", needs=["prep"], outputs=["out"])

    def verdict() -> dict[str, Any]:
        return caller.server.get("/api/v1/jobs/report")["verdict"]

    eventually(lambda: verdict()["alarm"], within=PATIENCE, what=lambda: str(verdict()))
    reason = verdict()["reason"]
    assert "no server has the outputs of prep.0" in reason
    for command in re.findall("`zlayerd (.*?)`", reason):
        caller.shown(*command.split())
    assert caller.ended("report")["run"]["state"] == "succeeded"
    assert fetched(caller, "report", tmp_path) == {"0/out": "2\n"}


def test_removing_a_job_deletes_its_files_everywhere_and_keeps_those_of_others(
    running: Servers, caller: Caller, tmp_path: Path
) -> None:
    running[1].kill()  # It keeps outputs for the backup of another test.
    running.restart(running[1])
    running.wait_settled()
    caller.job("stays", "echo stays >out", outputs=["out"])
    script = 'echo removed $TASK_INDEX | tee removed.out >"$TMPDIR/removed.out"'
    job = caller.job("removed", script, count=2, outputs=["removed.out"])
    copies = [running[1].data / "artifacts" / one["sha256"] for one in job["stored"].values()]
    assert [one.exists() for one in copies] == [True, True]
    caller.remove("jobs", "removed")

    def left() -> list[str]:
        on_worker = [
            str(one)
            for one in paths_below(running.root / "a")
            if one.name.startswith("removed") or one.parent.name == "tasks"
        ]
        return on_worker + [str(one) for one in copies if one.exists()]

    eventually(lambda: not left(), within=PATIENCE, what=lambda: f"nothing is left: {left()}")
    assert fetched(caller, "stays", tmp_path) == {"0/out": "stays\n"}
