"""From the options of `srun` to the places of its tasks."""

import socket

import pytest

from zlayer_native.model.limits import SECRET_BYTES_MAX
from zlayer_native.slurm.launcher import gang, hostlists
from zlayer_native.slurm.launcher.layout import Host, Share, place, settled
from zlayer_native.slurm.launcher.plan import Refusal
from zlayer_native.slurm.launcher.srun_options import Options
from zlayer_native.slurm.launching import (
    launcher_archive,
)

HOSTS = [Host(f"n{at}", f"n{at}", f"10.0.0.{at}", cpus=4, gpus=2) for at in range(3)]


def placed(words: str, taken=(), **job: str) -> list[Share]:
    env = {f"SLURM_{name}": value for name, value in job.items()}
    return place(settled(Options([*words.split(), "true"], env).demand(), HOSTS), HOSTS, taken)


@pytest.mark.parametrize(
    ("words", "job", "ranks"),
    [
        ("", {}, {0: [0], 1: [1], 2: [2]}),
        ("", {"NTASKS": "4"}, {0: [0, 1], 1: [2], 2: [3]}),
        ("-n1", {"NTASKS": "4"}, {0: [0]}),
        ("-N1", {"NTASKS": "6", "NTASKS_PER_NODE": "2"}, {0: [0, 1]}),
        ("--ntasks-per-node 1", {"NTASKS": "6"}, {0: [0], 1: [1], 2: [2]}),
        ("-N1 -n4", {"CPUS_PER_TASK": "4"}, {0: [0, 1, 2, 3]}),
        ("-N2 -n4 -m cyclic", {}, {0: [0, 2], 1: [1, 3]}),
        ("--nodeli=n[1-2]", {}, {1: [0], 2: [1]}),
        ("-N2 -w 10.0.0.2", {}, {0: [0], 2: [1]}),
        ("-x n0.example,n2 --cpu_bind=q", {}, {1: [0]}),
        ("-ON1 -n5", {}, {0: [0, 1, 2, 3, 4]}),
    ],
)
def test_tasks_are_placed(words: str, job: dict[str, str], ranks: dict[int, list[int]]):
    assert {share.node: share.ranks for share in placed(words, **job)} == ranks


def test_steps_fill_the_nodes_and_share_no_gpu():
    taken: list[Share] = []
    while shares := placed("-n1 --gres=gpu:a100", taken):
        taken += shares
    assert [(one.node, one.gpus) for one in taken] == [(n, [g]) for n in range(3) for g in (0, 1)]


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("-N4", "--nodes"),
        ("-x n[0-2]", "--nodes"),
        ("-w n7", "'n7'"),
        ("-w n[", "--nodelist"),
        ("-n0", "--ntasks"),
        ("-On999999999", "512 each"),
        ("-n1 -c5", "5 core"),
        ("-n1 --gres=gpu:3", "3 GPU"),
        ("--gres=fpga:1", "--gres"),
        ("--mpi=pmix", "mpirun"),
        ("--uid=0", "--uid can't be honoured"),
        ("-lZ", "'-Z'"),
        ("--label=1", "takes no value"),
        ("-t soon", "--time"),
        ("a : -n1", "heterogeneous"),
        ("-J", "no command"),
    ],
)
def test_an_impossible_layout_is_rejected_with_its_reason(words: str, named: str):
    with pytest.raises(Refusal, match=named):
        placed(words)


def test_times_are_rounded_up_to_minutes():
    minutes = {"2": 2, "2:01": 3, "1:00:00": 60, "1-2": 1560, "1-0:5": 1445, "UNLIMITED": 0}
    assert {text: Options(["-t", text, "x"], {}).time_limit() / 60 for text in minutes} == minutes


def test_lists_of_nodes_are_expanded():
    assert hostlists.expand("a[09-10,3],r[1-2]n[1] b") == ["a09", "a10", "a3", "r1n1", "r2n1", "b"]
    for bad in ("a[", "a]", "a[]", "a[2-1]", "a[[1]]", "a[0-999999999]", "a[1-999][1-999]"):
        with pytest.raises(ValueError):
            hostlists.expand(bad)


@pytest.mark.parametrize(("resolved", "name"), [("10.0.0.9", "n0"), ("127.0.1.1", "10.0.0.0")])
def test_nodes_have_names_that_can_be_reached(monkeypatch, resolved: str, name: str):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [(0, 0, 0, "", (resolved, 0))])
    assert gang.named(HOSTS)[0].name == name


def test_the_launcher_fits_into_a_secret():
    assert len(launcher_archive()) <= SECRET_BYTES_MAX


@pytest.mark.parametrize(
    ("sizes", "words", "held"),
    [((4, 2), "-n6", [2, 2]), ((0, 2), "-N1 -n2", [2]), ((4, 2), "-n3 -w n1", [2])],
)
def test_tasks_per_gpu_fit_nodes_of_different_sizes(
    sizes: tuple[int, int], words: str, held: list[int]
):
    hosts = [HOSTS[node]._replace(gpus=gpus) for node, gpus in enumerate(sizes)]
    demand = Options([*words.split(), "--ntasks-per-gpu=1", "true"], {}).demand()
    assert [len(share.gpus) for share in place(settled(demand, hosts), hosts, ())] == held


@pytest.mark.parametrize("word", ["--l", "--u", "--dis=block", "--tim=1", "--thread=1", "--ext"])
def test_newer_options_do_not_make_an_abbreviation_ambiguous(word: str):
    assert placed(word)
