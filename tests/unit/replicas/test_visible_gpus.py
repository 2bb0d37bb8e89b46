"""Which GPUs the tasks of a gang see on one node."""

from collections.abc import Sequence
from typing import Any

import pytest

from tests.unit.replicas.fake_session import replica
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services.advice import advise
from zlayer_native.replicas.assigned import variables_of

_GPUS = {name: index for index, name in enumerate("abcdefgh")}


def variables(
    tasks: Sequence[Sequence[str]], rank: int, thousandths: int = 1000, **keys: Any
) -> dict[str, str]:
    """The variables of one of the tasks, each of which is given by the ids of its GPUs."""

    def grants(ids: Sequence[str]) -> list[dict[str, Any]]:
        return [{"kind": "gpu", "id": one, "thousandths": thousandths} for one in ids]

    wanted = replica(1, **{"exec": ["train"], **keys})
    wanted["spec"]["job"] = {"count": len(tasks)}
    wanted["devices"] = grants(tasks[rank])
    wanted["gang_devices"] = grants(
        [one for at, ids in enumerate(tasks) if at != rank for one in ids]
    )
    place = {"rank": rank, "local_rank": rank, "local_count": len(tasks)}
    rest = {"node_rank": 0, "node_count": 1, "master_addr": "::1", "master_port": 1}
    wanted["lane"] = {"run": 1, "gang": place | rest}
    return variables_of(wanted, 1000, _GPUS, {})


def seen(tasks: Sequence[Sequence[str]], thousandths: int = 1000, **keys: Any) -> list[str]:
    found = (variables(tasks, rank, thousandths, **keys) for rank in range(len(tasks)))
    return [one["CUDA_VISIBLE_DEVICES"].replace(",", "") for one in found]


@pytest.mark.parametrize(
    ("tasks", "expected"),
    [
        (["c", "a", "e"], ["cae", "cae", "cae"]),
        (["abcd", "efgh"], ["abcdefgh", "feghabcd"]),
        (["ab", "cd", "ef"], ["abcdef", "dcabef", "faebcd"]),
    ],
)
def test_local_rank_selects_the_tasks_own_gpu_among_all_of_the_gang(tasks, expected):
    assert seen(tasks) == expected
    for rank, own in enumerate(tasks):
        assert expected[rank][rank] == own[0]
        assert variables(tasks, rank)["ZLAYER_DEVICES_GPU"] == ",".join(own)


def test_a_shared_gpu_is_listed_once_and_the_position_wraps_around():
    assert seen(["a", "a", "c", "c"], 500) == ["ac", "ca", "ca", "ac"]
    assert seen(["a", "a"], 500) == ["a", "a"]


@pytest.mark.parametrize(
    ("gpu", "gang", "is_told"), [(0.5, True, 1), (1, True, 0), (0.5, False, 0)]
)
def test_a_gang_with_gpu_shares_gets_advice_about_local_rank(gpu, gang, is_told):
    job = Job(name="a", exec=["a"], count=2, gang=gang, resources={"devices": {"gpu": gpu}})
    assert sum("LOCAL_RANK" in line for line in advise(job)) == is_told


def test_the_position_holds_when_an_earlier_task_is_no_longer_assigned():
    assert variables(["", "b", "c"], 2)["CUDA_VISIBLE_DEVICES"].split(",")[2] == "c"


@pytest.mark.parametrize(
    "words",
    [
        ["torchrun", "--nproc-per-node=gpu", "train.py"],
        ["/opt/bin/python", "-m", "torch.distributed.run", "train.py"],
        ["sh", "-c", "cd src;exec .venv/bin/torchrun train.py"],
        ["accelerate", "launch", "train.py"],
    ],
)
def test_a_launcher_numbers_its_own_ranks_and_sees_only_its_own_gpus(words):
    assert seen(["ab", "cd"], exec=words) == ["ab", "cd"]
    assert seen(["a", "b"], exec=["python", "like_torchrun", "torchrun.py"]) == ["ab", "ab"]


def test_the_documented_settings_of_the_variable_hold_in_a_gang():
    by_number = {name: "${ZLAYER_DEVICES_GPU_INDICES}" for name in ("CUDA_VISIBLE_DEVICES", "OWN")}
    found = variables(["c", "a"], 1, env=by_number)
    assert (found["CUDA_VISIBLE_DEVICES"], found["OWN"]) == ("2,0", "0")
    assert seen(["c", "a"], env={"CUDA_VISIBLE_DEVICES": "${ZLAYER_DEVICES_GPU}"}) == ["c", "a"]


def test_an_instance_of_a_partitioned_gpu_is_seen_alone():
    assert seen([["MIG-a"], ["MIG-b"]]) == ["MIG-a", "MIG-b"]
