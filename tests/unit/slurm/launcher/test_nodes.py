"""The launchers of a job on several nodes, which are addresses of loopback."""

import contextlib
import os
import shlex
import signal
import socket
import ssl

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.slurm.launcher.jobs import Job
from zlayer_native.slurm.launching import (
    REQUEUE_CODE,
    new_job_key,
)


def test_the_script_runs_once_and_its_steps_everywhere(job: Job):
    (job.folder / "data").write_bytes(os.urandom(3 << 20))
    script = """
        set -e; echo ${RANK-}${LOCAL_RANK-}${MASTER_PORT-} $(scontrol show hostnames)
        OWN=x srun -ln4 sh -c 'echo $OWN $SLURMD_NODENAME $SLURM_NODEID $SLURM_LOCALID' | sort
        srun -w 127.0.0.3 cat <data | cmp - data
        srun -r1 -N1 srun true || echo refused
    """
    assert job.run(script, nodes=3) == [
        "127.0.0.1 127.0.0.2 127.0.0.3",
        *("0: x 127.0.0.1 0 0", "1: x 127.0.0.1 0 1", "2: x 127.0.0.2 1 0", "3: x 127.0.0.3 2 0"),
        "refused",
    ]
    assert "only the job's first node" in job.text("err")


def test_steps_get_signals_and_end_with_the_script(job: Job):
    script = "srun train & await started-{0,1}; scancel -s USR1 41; await warned-{0,1}"
    assert sorted(job.run(script, nodes=2)) == ["0 has saved", "1 has saved"]
    eventually(lambda: not job.processes(), within=PATIENCE, what="no process is left")


@pytest.mark.parametrize(
    ("cause", "rank", "saved"), [("preempted", 0, 2), ("forced_drain", 1, 2), ("cancelled", 0, 0)]
)
def test_the_tasks_of_an_evicted_job_save_at_its_signal(job: Job, cause, rank, saved):
    task = "trap 'sleep 0.2; echo saved; exit' USR1; : >started-$SLURM_PROCID; await never"
    script = f"srun bash -c {shlex.quote(task)}; echo finished"
    job.start(script, nodes=2, signal=(signal.SIGUSR1, None), signal_steps=True)
    job.wait_for("started-0", "started-1")
    (job.files(rank) / ".stop-cause").write_text(cause)
    job.nodes[rank].terminate()
    assert job.codes()[0] != 0
    assert job.text("out") == "saved\n" * saved


def test_a_preempted_script_gets_its_signal_and_then_sigterm(job: Job):
    job.start("exec ./train", signal=(signal.SIGUSR1, None))
    job.wait_for("started-0")
    (job.files(0) / ".stop-cause").write_text("preempted")
    job.nodes[0].terminate()
    assert job.codes() == [1]
    assert (job.text("warned-0"), job.text("saved-0")) == ("USR1\n", "TERM\n")


def test_a_task_on_another_node_can_requeue_the_job(job: Job):
    job.start("srun -r1 scontrol requeue 41; sleep 900", nodes=2)
    assert job.codes() == [REQUEUE_CODE, 0]


@pytest.mark.parametrize(
    ("rank", "number", "requeue", "codes"),
    [
        (1, signal.SIGKILL, True, [REQUEUE_CODE, -9]),
        (1, signal.SIGKILL, False, [1, -9]),
        (1, signal.SIGTERM, True, [REQUEUE_CODE, -15]),
        (0, signal.SIGKILL, True, [-9, 0]),
        (0, signal.SIGTERM, True, [1, 0]),
    ],
)
def test_the_end_of_one_node_ends_the_other(job: Job, rank, number, requeue, codes):
    job.start("trap 'exit 0' TERM; srun train", nodes=2, requeue=requeue)
    job.wait_for("started-0", "started-1")
    job.nodes[rank].send_signal(number)
    assert job.codes() == codes
    assert job.text(f"saved-{1 - rank}") == "TERM\n"
    assert ("DUE TO NODE FAILURE" in job.text("err")) == (rank == 1)


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_node_that_is_killed_at_the_end_of_a_stop_has_not_failed(job: Job, is_stopped):
    task = "trap '' TERM; : >started-$SLURM_PROCID; test $SLURM_PROCID = 0 || await never"
    job.start(f"trap : TERM; srun bash -c {shlex.quote(task)}", nodes=2)
    job.wait_for("started-0", "started-1")
    if is_stopped:
        job.nodes[0].terminate()
        eventually(lambda: "CANCELLED" in job.text("err"), within=PATIENCE, what="the stop")
    job.nodes[1].kill()
    job.codes()
    assert ("Node failure" in job.text("err")) != is_stopped


def test_only_a_node_with_the_jobs_key_joins(job: Job):
    job.plan("srun echo ran; : >joined; await finish", nodes=2)
    job.start_node(0)
    assert job.start_node(1, key=new_job_key()).wait(PATIENCE) == 1, "it obeys no other job"
    address = ("127.0.0.1", job.port)
    (job.folder / "other.pem").write_text(new_job_key())
    for has_key in (False, True):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if has_key:
            context.load_cert_chain(job.folder / "other.pem")
        with (
            context.wrap_socket(socket.create_connection(address, PATIENCE)) as stranger,
            contextlib.suppress(ssl.SSLError, ConnectionResetError),
        ):
            assert stranger.recv(1) == b""
    with socket.create_connection(address):  # A silent one holds nobody up.
        job.start_node(1)
        job.wait_for("joined")
    for node in job.nodes[::2]:
        states = [one.status for one in psutil.net_connections() if one.pid == node.pid]
        assert states == ["ESTABLISHED"]
    (job.folder / "finish").touch()
    assert (job.codes(), job.text("out")) == ([0, 1, 0], "ran\nran\n")
