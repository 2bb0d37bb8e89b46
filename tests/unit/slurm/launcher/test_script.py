"""The launcher as the parent of a script."""

import re
import resource
import signal
import subprocess

import pytest

from tests.unit.slurm.launcher.jobs import Job
from zlayer_native.slurm.launching import (
    REQUEUE_CODE,
    caller_limits,
    signal_command,
)


@pytest.mark.parametrize(
    ("script", "code"),
    [
        ("exit 7", 7),
        ("kill -KILL $$", -9),
        ("trap '' TERM; kill 0", 0),
        (f"exit {REQUEUE_CODE}", 1),
    ],
)
def test_the_job_ends_as_its_script_does(job: Job, script: str, code: int):
    job.start(script)
    assert job.codes() == [code]


@pytest.mark.parametrize("trap", ["", "trap 'echo copied; exit' TERM"])
def test_a_stop_reaches_every_process_once_and_waits_for_it(job: Job, trap: str):
    job.start(
        f"{trap}\n(setsid ./train orphan &); srun sh -c './train step; :' & ./train plain; echo on"
    )
    names = ("orphan", "plain", "step")
    job.wait_for(*(f"started-{name}" for name in names))
    job.nodes[0].terminate()
    assert job.codes() != [0]
    assert [job.text(f"saved-{name}") for name in names] == ["TERM\n"] * 3
    expected = ["copied"] * bool(trap) + [f"{name} has saved" for name in names]
    assert sorted(job.text("out").splitlines()) == expected


@pytest.mark.parametrize(
    ("cause", "limit", "reason"),
    [
        ("", 3600, ""),
        ("", 1, " DUE TO TIME LIMIT"),
        ("cancelled", 1, ""),
        ("preempted", None, " DUE TO PREEMPTION"),
        ("forced_drain", None, " DUE TO FORCED DRAIN"),
    ],
)
def test_the_error_file_says_why_the_job_ended(job: Job, cause: str, limit: int, reason: str):
    job.start(": >started; exec sleep 900", time_limit=limit)
    job.wait_for("started")
    if cause:
        (job.files(0) / ".stop-cause").write_text(f"{cause}\n")
    job.nodes[0].terminate()
    assert job.codes() == [-signal.SIGTERM]
    assert re.search(rf"\* JOB 41 ON \S+ CANCELLED AT \S+{reason} \*", job.text("err"))


@pytest.mark.parametrize(
    ("whom", "warned"),
    [("steps", ["step"]), ("batch", ["script"]), ("full", ["plain", "script", "step"])],
)
def test_scancel_signals_the_steps_or_the_script_or_all(job: Job, whom, warned: list[str]):
    job.start(
        "srun train step & ./train plain & trap 'echo USR1 >>warned-script' USR1\n"
        ": >started; until wait; do :; done"
    )
    job.wait_for("started", "started-step", "started-plain")
    subprocess.run(signal_command("USR1", whom), env={"TMPDIR": str(job.files(0))}, check=True)
    job.wait_for(*(f"warned-{name}" for name in warned))
    (job.folder / "finish").touch()
    assert job.codes() == [0]
    found = {file.name: file.read_text() for file in job.folder.glob("warned-*")}
    assert found == {f"warned-{name}": "USR1\n" for name in warned}


def test_a_job_of_an_earlier_release_says_that_it_cannot_be_signalled(tmp_path):
    env = {"TMPDIR": str(tmp_path)}
    done = subprocess.run(signal_command(10, "batch"), env=env, capture_output=True, check=False)
    assert (done.returncode, b"0.4.0" in done.stderr) == (1, True)


@pytest.mark.parametrize("own", ["$SLURM_JOB_ID", "41_5"])
def test_a_task_requeues_its_job_without_a_server(job: Job, own: str):
    job.start(f"srun sh -c 'trap : TERM; scontrol requeue {own}; echo $?'", array=[(5, 6, 1)])
    assert (job.codes(), job.text("out")) == ([REQUEUE_CODE], "0\n")
    assert "DUE TO JOB REQUEUE" in job.text("err")


def test_a_requeue_at_the_time_limit_is_rejected_with_a_hint(job: Job):
    job.start("trap 'scontrol requeue 41; exit' TERM; : >started; sleep 900 & wait", time_limit=1)
    job.wait_for("started")
    job.nodes[0].terminate()
    job.codes()
    assert "can't be requeued: it has reached its time limit" in job.text("err")


def test_a_job_that_cancels_itself_does_not_succeed(job: Job):
    job.start("trap 'exit 0' TERM; scancel 41; sleep 900")
    assert job.codes() == [1]


def test_restarts_are_counted(job: Job):
    for restarts, seen in ((0, "unset"), (2, "2")):
        assert job.run("echo ${SLURM_RESTART_COUNT-unset}", task={"TASK_RESTARTS": restarts}) == [
            seen
        ]


def test_no_requeue_forbids_a_second_start_and_keeps_the_output(job: Job):
    assert job.run("scontrol requeue 41; echo $?", requeue=False) == ["1"]
    job.start_node(0, {"TASK_RESTARTS": 1})
    assert (job.codes(), job.text("out")) == ([0, 1], "1\n")
    assert job.text("err").count("--no-requeue") == 2


@pytest.mark.parametrize("shell", ["/bin/bash", "/bin/false"])
def test_a_login_gives_variables_and_functions(job: Job, shell: str):
    profile = "echo welcome; module() { echo $1; }; export -f module; export A=1 B=1 PATH=/own:/bin"
    (job.folder / ".bash_profile").write_text(profile)
    how = {"login": True, "as_slurm": False, "variables": {"B": "2"}, "task": {"SHELL": shell}}
    script = "module $A$B; echo ${PATH%:*}"
    assert job.run(script, **how) == ["12", "/own:/bin:/usr/bin"]
    assert job.run(script, keeps_path=True, **how) == ["12", "/usr/bin:/bin"]


@pytest.mark.parametrize(
    "script",
    [
        "#!/bin/bash -eul\n\n# A comment.\n  if true; then exec srun echo $LINENO; fi",
        "#!/usr/bin/env -S sh -l\nenv srun echo 4",
        "#!/bin/sh\nbash -lc 'env srun echo 4'",
        "#!/bin/bash -eu\n. ~/.profile; srun echo 4",
    ],
)
def test_srun_is_found_after_a_profile_has_reset_the_path(job: Job, script: str):
    (job.folder / ".profile").write_text("PATH=/usr/bin:/bin")
    assert job.run(script) == ["4"]


def test_bash_still_reads_the_users_file_and_names_unknown_commands(job: Job):
    (job.folder / "modules").write_text("module() { echo $1; }")
    script = "#!/bin/bash\nmodule load; missing; echo $?"
    assert job.run(script, variables={"BASH_ENV": "./modules"}) == ["load", "127"]
    assert job.text("err").endswith("slurm_script: line 2: missing: command not found\n")


def test_limits_are_the_callers_up_to_the_nodes_hard_ones(job: Job):
    assert job.run("ulimit -n; ulimit -Sn 99; srun sh -c 'ulimit -n'", limits={"NOFILE": 123}) == [
        "123",
        "99",
    ]
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert job.run("ulimit -n; ulimit -Hn", limits={"NOFILE": hard + 1}) == [str(hard)] * 2


def test_no_limit_is_passed_on_in_a_form_that_every_python_accepts(job: Job, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (resource.RLIM_INFINITY,) * 2)
    limits = caller_limits()
    assert set(limits.values()) == {-1}
    soft, hard = job.run("ulimit -Sn; ulimit -Hn", limits=limits)
    assert soft == hard


def test_commands_for_the_cluster_go_to_the_callers_python(job: Job):
    calls = ["sbatch x", "squeue", "sacct", "sinfo", "scancel 42", "scontrol requeue 42"]
    passed = job.run("\n".join(calls), python="/bin/echo")
    assert passed == [f"-P -m zlayer_native.cli.slurm {call}" for call in calls]
    assert job.run("PATH=${PATH%%:*} squeue; echo $?", python="/gone") == ["1"]
    assert "needs the command zlayerd" in job.text("err")
