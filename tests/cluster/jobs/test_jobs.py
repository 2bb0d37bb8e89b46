"""Jobs with real daemons, as a user meets them. The guide shows arrays, logs and `retry`."""

import base64
import os
import random
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.folders import matching
from tests.harness import ZLAYERD, Cluster, cluster, end_guards, eventually
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

JOBS = "/api/v1/jobs"


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("jobs")) as found:
        found.start_worker("a", found.token())
        found.wait_placeable("a", within=60)
        yield found


def apply(running: Cluster, name: str, script: str, **keys: Any) -> dict[str, Any]:
    answer = running.client.put(f"{JOBS}/{name}", json={"exec": ["sh", "-c", script], **keys})
    assert answer.is_success, answer.text
    return answer.json()


def ended(running: Cluster, name: str, **query: int) -> dict[str, Any]:
    def look() -> dict[str, Any] | None:
        job = running.get(f"{JOBS}/{name}", **query)
        return job if job["run"] and job["run"]["ended_ms"] else None

    return eventually(look, within=90, what=lambda: str(running.get(f"{JOBS}/{name}")))


@pytest.mark.parametrize(
    ("words", "code", "out", "err"),
    [
        (["sh", "-c", "printf 'a\\tb'; echo c >&2; exit 42"], 42, "a\tb", "c\n"),
        (["--timeout", "100ms", "sleep", "600"], 124, "", "timed out"),
        (["--user", "no-such-user", "true"], 127, "", "no-such-user"),
        (["--memory", "much", "true"], 2, "", "--memory"),
    ],
)
def test_run_has_the_output_and_the_exit_code_of_its_task(
    running: Cluster, words: list[str], code: int, out: str, err: str
) -> None:
    done = running.cli_result("run", *words)
    assert (done.returncode, done.stdout) == (code, out), done.stderr
    assert err in done.stderr
    assert "missing" not in done.stderr


def test_run_keeps_the_lines_of_tasks_apart(running: Cluster) -> None:
    words = ["-n", "5", "--parallel", "2", "--label", "--", "printf", "x${TASK_INDEX}"]
    assert sorted(running.cli("run", *words).splitlines()) == [f"{n}: x{n}" for n in range(5)]


def run_piped(running: Cluster, *words: str, **streams: Any) -> subprocess.CompletedProcess[bytes]:
    env = {"ZLAYER_ADDR": running.url, "ZLAYER_TOKEN_FILE": str(running.data / "admin.token")}
    command = [*ZLAYERD, "run", *words]
    return subprocess.run(command, capture_output=True, env=os.environ | env, check=True, **streams)


def test_run_passes_bytes_unchanged_and_says_that_it_takes_no_input(
    running: Cluster, tmp_path: Path
) -> None:
    # The last character is cut, and waits for its rest until the run has ended.
    data = random.Random(1).randbytes(600_000) + "\ufffd€".encode()[:-1]
    (tmp_path / "data").write_bytes(data)
    done = run_piped(running, "cat", str(tmp_path / "data"), input=b"unused\n")
    assert done.stdout == data
    assert done.stderr.count(b"standard input is not passed") == 1


def test_a_retry_is_reported_and_removing_the_job_deletes_its_files(running: Cluster) -> None:
    script = "cd $REPLICA_DIR; pwd; [ -e tried ] || { touch tried; exit 1; }"
    done = run_piped(running, "--name", "twice", "--retries", "1", "sh", "-c", script, input=b"")
    first, second = done.stdout.decode().split()
    assert first == second
    assert done.stderr.count(b"twice.0: the task was started again") == 1
    assert b"standard input" not in done.stderr
    assert (
        "twice.0: the task was started again" in running.cli_result("job", "logs", "twice").stderr
    )

    kept = Path(first).parents[1]
    for log in kept.glob("logs/twice.*"):
        shutil.rmtree(log)
    logs = running.cli_result("job", "logs", "twice")
    assert (logs.returncode, "deleted its log to free space" in logs.stderr) == (3, True)

    assert (Path(first) / "tried").exists()
    running.cli("job", "rm", "twice", "-y")
    eventually(lambda: not matching(kept, "*/twice.*"), within=90, what="its files are gone")


def test_ctrl_c_cancels_the_run_and_shows_its_final_output(running: Cluster) -> None:
    script = "trap 'echo bye; exit 1' TERM; echo up; while :; do sleep 1 & wait; done"
    env = {"ZLAYER_ADDR": running.url, "ZLAYER_TOKEN_FILE": str(running.data / "admin.token")}
    command = [*ZLAYERD, "run", "--name", "stopped", "sh", "-c", script]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | env) as run:
        try:
            assert run.stdout.readline() == "up\n"
            run.send_signal(signal.SIGINT)
            assert (run.communicate(timeout=90)[0], run.returncode) == ("bye\n", 130)
        finally:
            run.kill()
    assert ended(running, "stopped")["run"]["state"] == "cancelled"


def test_failures_are_grouped_and_only_they_run_again(running: Cluster, tmp_path: Path) -> None:
    script = (
        "echo $TASK_INDEX >>ran; [ -e mended ] && exit;"
        " case $TASK_INDEX in 2|3|4|8) exit 5;; 6) exit 9;; esac"
    )
    keys = {"count": 10, "parallel": 3, "workdir": str(tmp_path)}
    assert apply(running, "array", script, **keys)["run"] == 1
    causes = [(one["end"], one["tasks"]) for one in ended(running, "array")["failures"]]
    assert causes == [({"exit": 5}, [[2, 4], [8, 8]]), ({"exit": 9}, [[6, 6]])]
    assert "4 exit code 5 2-4,8" in " ".join(running.cli("job", "ps", "array").split())
    metrics = running.client.get("/metrics").text
    assert 'zlayer_job_last_run_failed{job_name="array"} 1.0' in metrics
    assert 'zlayer_job_tasks{job_name="array",state="failed"} 5.0' in metrics

    assert apply(running, "array", script, **keys)["run"] == 1  # The same job starts nothing.
    (tmp_path / "mended").touch()
    running.cli("job", "retry", "array", "--wait")
    ran = sorted(map(int, (tmp_path / "ran").read_text().split()))
    assert ran == sorted([*range(10), 2, 3, 4, 6, 8])
    kinds = [event["kind"] for event in running.events() if event.get("service") == "array"]
    assert {"run_started", "run_failed", "run_succeeded"} <= set(kinds)


def test_cancel_says_when_there_is_nothing_to_cancel(running: Cluster) -> None:
    apply(running, "over", "exit 1")
    ended(running, "over")
    assert (
        running.cli("job", "cancel", "over") == "over: no run to cancel: run 1 has already failed\n"
    )


def test_the_largest_secret_reaches_a_task(running: Cluster) -> None:
    def put(size: int) -> int:
        body = {"value": base64.b64encode(b"x" * size).decode()}
        return running.client.put("/api/v1/secrets/largest", json=body).status_code

    assert (put(65_536), put(65_537)) == (200, 400)
    words = ["--secret", "WORD=largest", "sh", "-c", "echo ${#WORD}"]
    assert running.cli("run", *words) == "65536\n"


def test_a_lane_prepares_its_artifact_and_secrets_once(running: Cluster, tmp_path: Path) -> None:
    assert running.client.put("/api/v1/secrets/word", json={"value": "b3Blbg=="}).is_success
    (tmp_path / "code").mkdir()
    # Both folders are made when a lane is prepared, so a new preparation would have new ones.
    (tmp_path / "code" / "task.sh").write_text(
        'seen="$REPLICA_DIR/seen"; echo >> "$seen";'
        ' echo $(wc -l < "$seen") $WORD $(cat "$REPLICA_FILES/key") $REPLICA_FILES'
    )
    (tmp_path / "job.yaml").write_text(
        "{name: prepared, kind: job, count: 5, parallel: 1, artifact: code, exec: [sh, task.sh],"
        " env_from_secret: {WORD: word}, files: {key: {secret: word}}}"
    )
    running.cli("job", "apply", "-f", str(tmp_path / "job.yaml"))
    assert ended(running, "prepared")["run"]["succeeded"] == 5
    items = running.get(f"{JOBS}/prepared/logs")["items"]
    lines = [one["text"].split() for one in items if one["stream"] == "stdout"]
    assert [words[:3] for words in lines] == [[str(n), "open", "open"] for n in range(1, 6)]
    assert len({words[3] for words in lines}) == 1


def test_a_gang_waits_for_room_and_says_why(running: Cluster) -> None:
    apply(running, "large", "true", count=2, gang=True, place={"max_per_node": 1})
    eventually(lambda: running.get(f"{JOBS}/large")["run"]["message"], within=60, what="a reason")

    def look() -> subprocess.CompletedProcess[str] | None:
        done = running.cli_result("job", "wait", "large", "--timeout", "0")
        # Without time to wait, the server has one second for its answer.
        return None if "no server has answered" in done.stderr else done

    done = eventually(look, within=PATIENCE, what="an answer in time")
    assert (done.returncode, "run 1 queued, 0 of 2 done: " in done.stderr) == (1, True), done.stderr
    assert running.client.delete(f"{JOBS}/large").is_success
    eventually(
        lambda: running.client.get(f"{JOBS}/large").status_code == 404, within=60, what="it is gone"
    )


def test_a_schedule_starts_runs(running: Cluster) -> None:
    assert apply(running, "often", "true", schedule="* * * * * *", keep_runs=100)["run"] is None
    eventually(lambda: running.get(f"{JOBS}/often")["last_success_ms"], within=60, what="a run")
    assert running.get(f"{JOBS}/often", run=1)["run"]["scheduled_ms"] % 1000 == 0
    assert running.client.delete(f"{JOBS}/often").is_success


def test_an_invalid_schedule_is_reported_with_its_file_and_nothing_is_applied(
    running: Cluster, tmp_path: Path
) -> None:
    job = "kind: job\nexec: ['true']\nname: "
    (file := tmp_path / "two.yaml").write_text(f"{job}good\n---\n{job}bad\nschedule: 61 * * * *")
    done = running.cli_result("job", "apply", "-f", str(file))
    assert done.returncode == 1
    assert "two.yaml:8: schedule.cron: " in done.stderr
    assert running.client.get(f"{JOBS}/good").json()["code"] == "job_not_found"


def test_jobs_are_applied_awaited_and_inspected_from_python(tmp_path: Path) -> None:
    (config,) = configs("single-node", tmp_path)
    job = zl.Job(name="pair", count=2, exec=["sh", "-c", "echo of $TASK_INDEX; exit $TASK_INDEX"])
    try:
        with zl.blocking.Cluster.open(config) as opened:
            opened.wait_ready(timeout=60)
            jobs = opened.jobs
            with pytest.raises(zl.JobFailed, match="task 1: exit code 1"):
                jobs.wait(jobs.apply(job), timeout=90)
            found = jobs.get("pair")
            assert found.failures == (zl.TaskFailure("exit code 1", 1, 1, (range(1, 2),)),)
            assert found.job.model_dump() == job.model_dump()
            lines = [line for line in jobs.logs("pair", 1) if line.stream == "stdout"]
            assert [(line.replica, line.text) for line in lines] == [("pair.1", "of 1")]
            assert jobs.wait(jobs.trigger("pair"), timeout=90, check=False).run.run == 2
            assert [one.name for one in jobs.list()] == ["pair"]
            waiting = zl.Job(name="pair", exec=["true"], select="pool=none")
            queued = jobs.apply(waiting).run
            assert jobs.apply(job, dry_run=True).cancelled == (queued,)
            assert not opened.services.list()
            with pytest.raises(zl.JobNotFound):
                jobs.cancel("other")
    finally:
        end_guards(tmp_path)
