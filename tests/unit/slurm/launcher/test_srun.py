"""`srun` on one node. tests/programs/slurm compares more of it with Slurm."""

import os

import pytest

from tests.unit.slurm.launcher.jobs import Job


def test_large_input_and_output_pass_unchanged(job: Job):
    (job.folder / "data").write_bytes(os.urandom(3 << 20))
    job.run(
        "set -e; srun cat <data | cmp - data; srun -n2 -i data -o %t.copy cat\n"
        "cmp 0.copy data; cmp 1.copy data; yes | srun true; srun cat <&-"
    )


def test_lines_of_tasks_stay_whole(job: Job):
    lines = job.run("srun -ln2 bash -c 'printf a; : >$SLURM_PROCID; await 0 1; printf \"b\\nc\"'")
    assert sorted(lines) == ["0: ab", "0: c", "1: ab", "1: c"]


def test_a_stuck_reader_holds_up_only_its_own_step(job: Job):
    script = "srun yes | { read; srun echo other </dev/null; }; echo ${PIPESTATUS[0]}"
    assert job.run(script) == ["other", "141"]


def test_steps_wait_for_cores_unless_they_overlap(job: Job):
    script = """
        srun -c2 bash -c 'srun echo nested; ./train; echo first' & await started-0
        srun echo second 2>waits & until [ -s waits ]; do sleep 0.05; done
        srun --overlap echo beside; touch finish; wait
    """
    assert job.run(script) == ["nested", "beside", "first", "second"]


def test_steps_divide_the_jobs_gpus(job: Job):
    task = {"CUDA_VISIBLE_DEVICES": "GPU-b,GPU-d", "ZLAYER_DEVICES_GPU_INDICES": "1,3"}
    script = """
        show='printenv CUDA_VISIBLE_DEVICES'; $show; srun $show; srun --gres=none $show
        srun -ln2 --gpus-per-task=1 $show | sort
        srun -n2 -o0 --gpus-per-task=1 --gpu-bind=none $show
        srun --gpu-bind=map_gpu:1,0 $show
        srun -G1 train & await started-0; srun --gres=gpu:1 $show; touch finish; wait
    """
    assert job.run(script, task=task) == ["1,3", "1,3", "", "0: 1", "1: 3", "1,3", "3", "3"]
    assert job.run("echo $CUDA_VISIBLE_DEVICES", task=task, as_slurm=False) == ["GPU-b,GPU-d"]


@pytest.mark.parametrize(
    ("outer", "inner"),
    [
        ("srun --overlap", "--gpus-per-task=1"),
        ("srun -c2 -G2 srun -G2", "-c1 --gres=gpu:1"),
        ("", "--ntasks-per-gpu=1"),
    ],
)
def test_steps_side_by_side_have_gpus_of_their_own(job: Job, outer: str, inner: str):
    task = {"CUDA_VISIBLE_DEVICES": "GPU-b,GPU-d", "ZLAYER_DEVICES_GPU_INDICES": "1,3"}
    step = f"srun {inner} bash -c 'echo $CUDA_VISIBLE_DEVICES; : >$0; await a b'"
    (job.folder / "driver").write_text(f"{step} a & {step} b; wait")
    assert sorted(job.run(f"{outer} bash driver", task=task)) == ["1", "3"]


def test_nested_steps_do_not_wait_for_each_others_parents(job: Job):
    step = "srun bash -c ': >$0; await a b; srun -c2 echo $0'"
    assert sorted(job.run(f"{step} a & {step} b; wait")) == ["a", "b"]


@pytest.mark.parametrize(
    "step",
    [
        "srun sh -c 'sleep 900 & echo $! >pid'",
        "srun sh -c 'setsid sleep 900 & echo $! >pid; : >up; wait' & await up; kill -KILL $!",
    ],
)
def test_nothing_of_a_step_outlives_its_srun(job: Job, step: str):
    assert job.run(f"{step}\nwhile kill -0 $(<pid); do sleep 0.05; done; echo gone") == ["gone"]


def test_a_step_that_is_refused_starts_nothing(job: Job):
    named = {
        "--multi-prog": "--multi-prog",
        "--pty": "--pty",
        "--jobid=7": "--jobid",
        "-n3": "3 core(s)",
        "-o train/log": "train can't be opened",
        "-n2 -i in%t": "--input",
    }
    lines = job.run("".join(f"srun {words} touch ran 2>&1 && exit 1\n" for words in named) + ":")
    for line, name in zip(lines, named.values(), strict=True):
        assert name in line
    assert not (job.folder / "ran").exists()


def test_copies_of_an_mpi_program_start_only_on_request(job: Job):
    (job.folder / "solver").write_bytes(b"#!/bin/sh\necho $1\nexit\n\0libmpi.so.40\0")
    (job.folder / "solver").chmod(0o755)
    script = "srun -n1 ./solver one; srun -n2 ./solver two || srun -n2 --mpi=none ./solver copy"
    assert job.run(script) == ["one", "copy", "copy"]
    assert job.text("err").count("is an MPI program") == 1


def test_output_that_cannot_be_written_fails_the_step(job: Job):
    assert job.run("srun -o /dev/full echo lost; echo $?") == ["1"]
    assert "No space left" in job.text("err")


def test_only_the_jobs_account_can_reach_the_socket(job: Job):
    assert job.run("cd $ZLAYER_SBATCH_DIR; test -S socket && stat -c %a .", umask=0) == ["700"]


def test_the_exit_code_is_the_highest_unless_a_signal_ends_a_task(job: Job):
    script = """
        srun -n2 sh -c 'exit $((5 - SLURM_PROCID))'; echo $?
        srun -n2 -K bash -c '((SLURM_PROCID)) && exit 200; exec sleep 900'; echo $?
        srun no-such-program; echo $?
    """
    assert job.run(script) == ["5", "143", "2"]
