"""What `sbatch` says about a script's calls of `srun`."""

import contextlib
import random

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.slurm import arguments
from zlayer_native.slurm.request import Caller, Request
from zlayer_native.slurm.script import read_script


def warnings(body: str, shell: str = "bash", **env: str) -> list[str]:
    script = read_script(f"#!/bin/{shell}\n{body}".encode(), "job")
    caller = Caller("/project", "login", 0o22, env)
    return Request(arguments.merged(script.given), script, ["job"], caller).notes


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ("srun --mpi=pmix a", "job:2: srun: --mpi: expected none"),
        (
            "cd x && A='b c' time srun -n $((N * 2)) 2>err \\\n --multi-prog a",
            "job:2: .*multi-prog",
        ),
        ('for i in 1 2; do\n srun -c"$N" --container-image=$I a &\ndone', "job:3: .*container"),
        (
            "cat <<'E'\nit's\nE\nf() { :; }; if a; then b; fi\nsrun --gpu=1 a",
            "job:6: .*did you mean",
        ),
        ("function f() {\n:\n}\n[ -e a ] || exit; srun --pty bash || exit 1", "no terminal"),
        ("exec >log\n[ $A ] && (a; b)\nif a; then exit 1; fi\nsrun --bad a", "job:5: .*--bad"),
        ("apptainer exec image a\nexec srun --bad a", "job:3: .*--bad"),
        ("srun a : b", "heterogeneous"),
        ("#SBATCH --gpu-bind=mask_gpu:1\nsrun a", "job:2: --gpu-bind: expected"),
        ("#SBATCH -m plane=2\nsrun a", "job:2: --distribution: expected"),
    ],
)
def test_a_step_that_must_fail_is_rejected_with_its_line(body: str, error: str) -> None:
    with pytest.raises(ConfigError, match=error):
        warnings(body)


@pytest.mark.parametrize(
    "body",
    [
        "if [ $SITE = old ]; then\n srun --mpi=pmix a\nfi",
        "case $1 in old) srun --mpi=pmix a;; esac",
        "unused() {\n srun --mpi=pmix a\n}",
        "[ -n $OLD ] &&\n srun --mpi=pmix a",
        "((OLD)) && srun --mpi=pmix a",
        "srun --mpi=pmix a || mpirun a",
        "#SBATCH -m plane=2\n./a",
        "#SBATCH -m plane=2\nsrun -n2 -m block a",
        "#SBATCH -m plane=2\nsrun $OPTIONS a",
        "#SBATCH -m plane=2\nif [ $OLD ]; then srun a; fi",
        "#SBATCH --gpu-bind=mask_gpu:1\nunset SLURM_GPU_BIND\nsrun a",
        "srun --mpi=list\nmpirun a",
        "hash pmix_info && srun --mpi=pmix a",
        "[ $OLD ] && (cd x; srun --mpi=pmix a)",
        "[ $OLD ] && for i in 1 2; do srun --mpi=pmix a; done",
        "srun --mpi=pmix a && echo done || mpirun a",
        "(srun --mpi=pmix a | tee log) || mpirun a",
        "if [ $NEW ]; then mpirun a; exit; fi\nsrun --mpi=pmix a",
        "[ $NEW ] && exec mpirun a\nsrun --mpi=pmix a",
    ],
)
def test_a_step_that_the_script_may_not_need_gets_a_warning(body: str) -> None:
    (warning,) = warnings(body)
    assert "expected" in warning


@pytest.mark.parametrize(
    "body",
    [
        "srun --cores-per-socket=2 --tmp 1G --mincpus=1 -k --cpu_bind=none a --mpi=pmix",
        "srun -ln$N -c `nproc` --gres=gpu:${G:-1} -N $(wc -l <hosts) --$OPTION $MORE a",
        "srun --version # srun --bad",
        "echo srun --bad 'a\nsrun --bad' \"; srun --bad\"; ssh old srun --bad",
        "cat >other <<-E\n\tsrun --bad\n\tE",
        "command=(srun -n)",
        "srun -i <(seq 3) -o >(tee $(date +%s)) a",
        'srun() { shift; "$@"; }; srun --bad a',
        "exit\nsrun --bad",
    ],
)
def test_other_lines_are_accepted(body: str) -> None:
    assert warnings(body) == []


def test_surroundings_in_which_srun_fails_get_a_warning() -> None:
    assert "SLURM_GPU_BIND" in warnings("srun a", SLURM_GPU_BIND="mask_gpu:1")[0]
    assert "job:2: this can remove srun" in warnings(". /etc/profile\nsrun a", "sh")[0]
    assert warnings("srun --bad", "python3") == []


def test_no_script_gives_another_error_than_ours() -> None:
    chance = random.Random(1)
    pieces = [*"\n\\'\"`$(){};&|<># -=", "srun ", "srun -", "||", "<<", "if ", "function ", "n"]
    for _ in range(2000):
        with contextlib.suppress(ConfigError):
            warnings("".join(chance.choices(pieces, k=chance.randint(1, 9))))
