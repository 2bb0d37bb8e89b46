"""From a script and a command line to a job's keys, or to an error with its line."""

import codecs
import contextlib
import json
import os
import random
import shlex
import zlib
from typing import Any

import pytest

from tests.unit.slurm.job_requests import request
from zlayer_native.errors import ConfigError
from zlayer_native.slurm import arguments, values
from zlayer_native.slurm.launcher.options import BY_NAME, GROUPS, OF_COMMAND
from zlayer_native.slurm.placement import placement
from zlayer_native.slurm.script import read_script, wrapped


def node(number: int, labels: dict[str, str], cores: int = 16, gpus: int = 0) -> dict[str, Any]:
    devices = [{"kind": "gpu"}] * gpus
    inventory = {"cpu_millicores": cores * 1000, "memory_bytes": 100_000 << 20, "devices": devices}
    state = {"state": "Ready", "cordoned": False}
    return {"id": number, "name": f"n{number}", "labels": labels, "inventory": inventory, **state}


NODES = [
    node(1, {"partition": "cpu", "cpu": "zen3", "ib": "yes"}),
    node(2, {"partition": "gpu", "zlayer.io/gpu-model": "A100-SXM4-80GB"}, 32, 4),
    node(3, {"cpu": "zen4", "zlayer.io/gpu-model": "GeForce-RTX-3090"}, 32, 4),
]


def keys(directive: str, nodes: list[dict[str, Any]] = NODES) -> dict[str, Any]:
    """Returns the job's keys, and as `matching` the nodes that the options match."""
    placed = placement(made := request(directive), nodes)
    found = made.keys | placed.layout.keys() | {"place": placed.place} | made.plan
    found["matching"] = [node["id"] for node in placed.nodes]
    found |= {name.removeprefix("SLURM_"): value for name, value in made.plan["slurm"].items()}
    return {**found, **found["resources"], **found["resources"]["devices"], "name": made.name}


@pytest.mark.parametrize(
    ("directive", "expected"),
    [
        ("", {"cpu": 1, "timeout": None, "workdir": "/project", "name": "job.sh", "place": {}}),
        ("-t 90", {"timeout": "90m"}),
        ("-t 2:00", {"timeout": "2m"}),
        ("-t 0:10", {"timeout": "1m"}),
        ("--time=1:2:3", {"timeout": "63m"}),
        ("--time 5-0", {"timeout": "7200m"}),
        ("-t00-10:30", {"timeout": "630m"}),
        ("-t 1-2:3:4", {"timeout": "1564m"}),
        ("-t 0-00:00:00", {"timeout": None}),
        ("-t UNLIMITED", {"timeout": None}),
        ("--mem 1024", {"memory": "1024MiB"}),
        ("--mem=12gb", {"memory": "12288MiB"}),
        ("--mem=1500K", {"memory": "2MiB"}),
        ("--mem=1T", {"memory": "1048576MiB"}),
        ("-n 3 -c 4 --mem-per-cpu=5GB", {"cpu": 12, "memory": "61440MiB"}),
        ("-N 1-4 --ntasks-per-node=14", {"cpu": 14}),
        ("--mincpus 6 -c 2", {"cpu": 6}),
        ("--gres=gpu", {"gpu": 1}),
        ("--gres=gpu:0", {"devices": {}}),
        ("-G2 --cpus-per-gpu 3 --mem-per-gpu 1G", {"gpu": 2, "cpu": 6, "memory": "2048MiB"}),
        ("--gpus-per-node=4 --gres=gpu:4", {"gpu": 4}),
        ("--gpus-per-task=2 -n 2", {"gpu": 4}),
        ("--gres gpu:a100", {"gpu": 1, "matching": [2]}),
        ("--gpus=nvidia_a100_80gb:2", {"matching": [2]}),
        ("--gres=gpu:rtx3090:1", {"matching": [3]}),
        ("-p gpu,other", {"matching": [2]}),
        ("--constrain='zen3&ib'", {"matching": [1]}),
        ('-C "zen3|zen4|zen5"', {"matching": [1, 3]}),
        ("-w n3", {"place": {"node": 3}}),
        ("-w n[1-2]", {"count": 2, "place": {"nodes": [1, 2], "max_per_node": 1}}),
        ("-w n[1-3] -N1 -x n2", {"NNODES": "1", "place": {"nodes": [1, 3]}}),
        ("-x n[2-3],retired", {"place": {"exclude": [2, 3]}}),
        ("-C '(zen3|zen4)&(ib)'", {"matching": [1]}),
        ("-C 'ib|zen4'", {"matching": [1, 3]}),
        ("-C '' --qos='' -x '' -w '' --begin=now", {"matching": [1, 2, 3], "place": {}}),
        ("-N 4", {"gang": True, "count": 4, "cpu": 1, "TASKS_PER_NODE": "1(x4)"}),
        ("-N 2-3 --mem=1G --gres=gpu:2", {"count": 2, "memory": "1024MiB", "gpu": 2}),
        ("-N3 -n5 -c2", {"cpu": 4, "TASKS_PER_NODE": "2(x2),1", "JOB_CPUS_PER_NODE": "4(x3)"}),
        ("-N3 -n2", {"count": 2}),
        ("-N2 --ntasks-per-node 4 --gpus-per-task 1", {"NTASKS": "8", "gpu": 4}),
        ("-n 8 --ntasks-per-node 4", {"count": 2, "cpu": 4}),
        ("-n 32", {"NNODES": "1"}),
        ("-n 40", {"count": 2, "cpu": 20, "place": {"max_per_node": 1}}),
        ("-n 4 --mem-per-cpu 40G", {"count": 2, "memory": "81920MiB"}),
        ("-n 999", {"NNODES": "1", "cpu": 999}),
        ("-n 40 -a 1-3", {"count": 3, "cpu": 40}),
        ("--gpus 8", {"count": 2, "gpu": 4}),
        ("--gpus 4 --gpus-per-task 2", {"NTASKS": "2", "gpu": 4}),
        ("--gpus 2 --ntasks-per-gpu 3", {"NTASKS": "6", "cpu": 6, "gpu": 2}),
        ("--gres gpu:2 --ntasks-per-gpu 1 --cpus-per-gpu 4", {"NTASKS": "2", "cpu": 8}),
        ("-n 4 --ntasks-per-gpu 2", {"gpu": 2}),
        ("--exclusive -N2 -c8", {"count": 2, "cpu": 8}),
        ("--requeue --no-requeue", {"requeue": False}),
        ("--no-requeue --requeue", {"requeue": True}),
        ("-t5 --signal=USR2@90", {"signal": (12, 210), "signal_steps": True, "time_limit": 300}),
        ("-t1 --signal=USR2@90", {"signal": (12, 30)}),
        ("-t1 --signal B:USR2@20", {"signal": (12, 40), "signal_steps": False}),
        ("--export=ALL,A=1", {"login": False, "limits": {"STACK": -1, "NOFILE": 99}}),
        ("--export=A=1", {"login": True, "keeps_path": False}),
        ("--export=NIL", {"login": False}),
        ("--get-user-env=L", {"login": True}),
        ("--propagate=stack,CORE", {"limits": {"STACK": -1}}),
        ("--propagate=NONE", {"limits": {}}),
        ("--nice", {"priority": -100}),
        ("--nice=-5", {"priority": 5}),
        ("-a 1-698%64", {"count": 698, "parallel": 64}),
        ("-a 0-1%9999", {"count": 2, "parallel": 2}),
        ("-D ./sub/../x/", {"workdir": "/project/sub/../x"}),
        ("--chdir=/data", {"workdir": "/data"}),
        ("-J 'a b#c' # it's a comment", {"name": "a b#c"}),
        ("-Jfoo#bar", {"name": "foo"}),
        (r"-J \#$HOME`id`", {"name": "#$HOME`id`"}),
        ("--job-name=", {"name": "job.sh"}),
    ],
)
def test_a_directive_becomes_keys(directive: str, expected: dict[str, Any]) -> None:
    found = keys(directive)
    assert {key: found[key] for key in expected} == expected


@pytest.mark.parametrize(
    ("directive", "part"),
    [
        ("--hold", "--hold can't be honoured: a job starts"),
        ("--exclusive=me", "user, mcs or topo"),
        ("--mem=0 -c 99", "--mem: no node can hold"),
        ("-N 0", "a number of nodes from 1"),
        ("-N 3-2", "a range such as"),
        ("-N 2001", "at most 2,000 nodes"),
        ("-N 2 -a 1-2", "an array's tasks have one node each"),
        ("-N1 -n 8 --ntasks-per-node 4", "they need 2 nodes, and the job may have 1"),
        ("--ntasks-per-gpu 1", "add --gpus or --ntasks"),
        ("--propagate=FILES", "expected ALL, NONE"),
        ("-x n[1-", "--exclude: "),
        ("-x ./bad-nodes", "--exclude: "),
        ("--mem=1.5G", "--mem: expected a whole number of MiB"),
        ("--mem=1 --mem-per-cpu=1", "can't be combined with --mem"),
        ("--mem-per-gpu=1G", "the job has no GPUs"),
        ("-t 1h", "--time: expected MINUTES"),
        ("-c 0", "from 1, got '0'"),
        ("-c $N", "got '$N'"),
        ("-c ٣", "from 1"),
        ("-c", "its value is missing"),
        ("--wait=1", "takes no value"),
        ("--memory=1G", "'--memory' is not an option of sbatch"),
        ("--ntask=1", "did you mean --ntasks or"),
        ("-—mem=16G", "'-—mem=16G' is not an option"),
        ("-J a b", "'b' is not an option; quote"),
        ("-J 'a", "a quote is not closed"),
        ("hetjob", "heterogeneous jobs"),
        ("--gres=lscratch:10", "only GPUs can be reserved"),
        ("--gres=gpu:1,tmp:10", "only GPUs can be reserved"),
        ("--gres=gpu:a10:1", "no node has GPUs of the type a10; the nodes' types are: A100-"),
        ("-p long", "there is no partition 'long', only cpu, gpu"),
        ("-C slow", "no node has a label"),
        ("-C 'ib|zen4' -p gpu", "no node has these features"),
        ("-C 'ib|zen4&zen3'", "expected features"),
        ("-C 'a*2'", "expected features"),
        ("-w n1 -N2", "name at least as many"),
        ("-w n1 -x n1", "rule out n1"),
        ("-w n9", "no nodes have the name"),
        ("-a 5-3", "the range 5-3 has no index"),
        ("-a 1-", "expected indices"),
        ("-a 1-9:0", "has no index"),
        ("-a 4000001", "the highest index is 4,000,000"),
        ("-a 0-1000000", "at most 1,000,000 tasks"),
        ("-d aftercorr:7", "'aftercorr' is not supported"),
        ("-d afterok:", "a task such as 7_2, got ''"),
        ("-d afterok:7_x", "expected a job"),
        ("-d afterok:7?afterok:8", "all of its dependencies"),
        ("-d afterok:7,afternotok:7", "can't both succeed and fail"),
        ("--signal=B:NOPE", "expected a signal"),
        ("--open-mode=keep", "append or truncate"),
        ("--export=NONE,A", "NONE can't be combined"),
    ],
)
def test_a_bad_directive_is_refused_with_its_line(directive: str, part: str) -> None:
    with pytest.raises(ConfigError, match=r"^job\.sh:2: ") as refused:
        keys(directive)
    assert part in str(refused.value)


@pytest.mark.parametrize(
    ("directive", "place", "resources"),
    [
        ("-p gpu,later", {"partitions": ["gpu", "later"]}, {}),
        ("-C '(ib|zen5)&zen3'", {"features": ["ib|zen5", "zen3"]}, {}),
        ("-G a100:1", {"gpu_type": "a100"}, {"devices": {"gpu": 1}}),
        ("-w n[1-2] -N1 -p cpu", {"partitions": ["cpu"], "nodes": [1, 2]}, {}),
        ("--exclusive -N3 --mem=5", {"max_per_node": 1}, {"exclusive": True, "memory": "5MiB"}),
        ("--mem=0", {}, {"all_memory": True}),
        (
            "--exclusive --mem-per-cpu=5",
            {},
            {"exclusive": True, "all_memory": True, "memory": "5MiB"},
        ),
    ],
)
def test_a_job_stores_the_request_and_not_todays_nodes(
    directive: str, place: dict[str, Any], resources: dict[str, Any]
) -> None:
    assert placement(made := request(directive), NODES).place == place
    assert made.keys["resources"] == {"cpu": 1, "devices": {}, **resources}


def test_ignored_options_get_a_note() -> None:
    made = request("--mail-type=ALL", "--mail-user a@b -p any", "--signal=USR1", typed="-Ax")
    assert placement(made, [node(1, {})]).place == {}
    assert made.notes == [
        "job.sh:2: --mail-type, --mail-user are ignored: no mail is sent",
        "--account is ignored: the token's project decides the limits",
        "job.sh:4: --signal is sent only at a preemption: the job has no --time",
        "job.sh:3: --partition is ignored: no node has the label partition",
    ]


def test_the_command_line_wins_over_variables_and_those_over_the_script() -> None:
    directives = ("-J script -t 1 --mem-per-cpu 5 -N 2", "-t 2")
    assert request(*directives, typed="-N1").keys["timeout"] == "2m"
    made = request(
        *directives, typed="-WQN1 -t4 --mem 7", SBATCH_JOB_NAME="v", SBATCH_TIMELIMIT="3"
    )
    assert (made.name, made.keys["timeout"], made.keys["resources"]["memory"]) == (
        "v",
        "4m",
        "7MiB",
    )
    assert {"wait", "quiet"} <= made.given.keys()


def test_options_end_at_the_script_and_ours_may_stand_among_them() -> None:
    words = shlex.split("-c 2 --project lab -o/home/h --time=1 --addr=a job.sh --project x -h")
    given, own, rest = arguments.read_words(words, own={"--project", "--addr", "--timeout"})
    assert [one.value for one in given] == ["2", "/home/h", "1"]
    assert (own, rest) == (["--project", "lab", "--addr=a"], ["job.sh", "--project", "x", "-h"])


def test_an_array_has_each_index_once_in_rising_order() -> None:
    chance = random.Random(1)
    for _ in range(200):
        starts = [chance.randrange(30) for _ in range(chance.randint(1, 4))]
        parts = [range(at, at + chance.randint(1, 12), chance.randint(1, 5)) for at in starts]
        text = ",".join(f"{one.start}-{one.stop - 1}:{one.step}" for one in parts)
        for written in (text, request(f"-a {text}").facts["array"]):
            assert request(f"-a {written}").array.indices() == sorted(set().union(*parts))


def test_dependencies_keep_the_strictest_end() -> None:
    given = arguments.Given(BY_NAME["dependency"], "4,afterok:5:006_*,7,afterany:5,singleton", "")
    ends = {"4": "any", "5": "success", "6": "success", "7": "success"}
    assert values.dependencies(given) == (ends, True)


def test_a_script_from_windows_runs_and_other_bytes_stay() -> None:
    script = read_script(codecs.BOM_UTF8 + b"#!/bin/sh\r\n#SBATCH -c 2\r\necho \xff\r\n", "w.sh")
    assert os.fsencode(script.text) == b"#!/bin/sh\n#SBATCH -c 2\necho \xff\n"
    assert [one.value for one in script.given] == ["2"]
    assert "Windows line breaks" in script.notes[0]


@pytest.mark.parametrize(
    "content", [b"", b"echo", b"\n#!/bin/sh", b"#!\n", "#!/x".encode("utf-16")]
)
def test_an_invalid_script_is_rejected(content: bytes) -> None:
    with pytest.raises(ConfigError, match=r"^job\.sh.*(interpreter|UTF-8)"):
        read_script(content, "job.sh")


def test_lines_that_will_not_work_are_named() -> None:
    lines = ["#!/bin/sh", "##SBATCH -N 2", " #SBATCH -N 2", "#PBS -l a", "# sstat", "srun ./sstat"]
    lines += ["#SBATCH -N 2", "if A=1 sbcast a b", "sbcast again", "CUDA_VISIBLE_DEVICES=0,1 a"]
    script = read_script("\n".join(lines).encode(), "s")
    assert not script.given
    assert [note.split(": ")[0] for note in script.notes] == ["s:3", "s:4", "s:7", "s:8"]
    assert script.gpu_choice == "s:10"
    assert wrapped("sstat").notes == ["--wrap: Slurm's sstat does not work in this job"]


def test_any_choice_of_gpus_is_noticed() -> None:
    def chooses(line: str) -> bool:
        return bool(wrapped(line.replace("@", "CUDA_VISIBLE_DEVICES")).gpu_choice)

    choices = ["@=$i a", 'export @="${GPU}"', "@=$((n % 4))", "@=`seq -s, 0 3`", "@+=,2", "@={} a"]
    choices += ["@=$SLURM_LOCALID", "APPTAINERENV_@=0", "setenv @ 1", "for @ in 0 1", "env -u @ a"]
    choices += ["unset -v A @", "os.environ['@'] = str(rank)", 'os.environ.pop("@")']
    harmless = ['echo "@=$@"', "echo @ = $@", "@= a", '@="" a', "@=-1 a", "@=${SLURM_JOB_GPUS}"]
    harmless += ["@=${@%%,*} a", "os.environ['@'] = ''", "os.environ['@'] == '0'", "export @"]
    harmless += ['[ "$@" = 0 ]', "@=$(echo $@ | cut -d, -f1)", "unset A; echo $@"]
    assert [line for line in choices + harmless if chooses(line)] == choices


def test_a_script_may_choose_gpus_only_on_a_node_of_its_own() -> None:
    with pytest.raises(ConfigError, match=r"job\.sh:3: changing CUDA_VISIBLE_DEVICES"):
        request("--gpus=1\nexport CUDA_VISIBLE_DEVICES=0")
    whole = request("--exclusive\nexport CUDA_VISIBLE_DEVICES=0")
    assert not any("CUDA" in note for note in whole.notes)


def test_the_clusters_tokens_and_an_outer_jobs_variables_are_not_passed_on() -> None:
    token = "zlat_" + "a" * 43
    own = {"ZLAYER_TOKEN": token, "ZLAYER_TOKEN_FILE": "/t", "HEADER": f"Bearer {token}", "A": "1"}
    made = request(SLURM_JOB_ID="3", SLURM_ARRAY_TASK_ID="4", **own)
    assert made.plan["variables"] == {"A": "1"}
    assert [note.split()[2] for note in made.notes] == ["'HEADER'"]
    made = request(f"--export=ZLAYER_TOKEN_FILE,B={token},A,UNSET", **own)
    assert json.loads(zlib.decompress(made.packed_plan()))["variables"] == {"A": "1"}
    assert len(made.notes) == 2
    assert token not in str(made.notes)


def test_no_path_into_an_outer_jobs_folder_is_passed_on() -> None:
    outer = {"SLURM_JOB_ID": "3", "ZLAYER_SBATCH_DIR": "/t/1/.sbatch", "CUDA_VISIBLE_DEVICES": "2"}
    paths = {"TMPDIR": "/t/1", "PATH": "/t/1/.sbatch/bin:/bin", "DATA": "/t/10", "EMPTY": ""}
    expected = {"PATH": "/bin", "DATA": "/t/10", "EMPTY": ""}
    assert request(**outer, **paths).plan["variables"] == expected


@pytest.mark.parametrize("as_slurm", [False, True])
def test_only_the_installed_command_has_slurms_values(as_slurm: bool) -> None:
    plan = request("--export=NONE", as_slurm=as_slurm).plan
    assert (plan["as_slurm"], plan["login"], plan["keeps_path"]) == (as_slurm, True, not as_slurm)


@pytest.mark.parametrize("value", ["", "1", "YES", "0", "no"])
def test_a_variable_switches_an_option_on_or_not(value: str) -> None:
    made = request("-G2", SBATCH_WAIT=value, SBATCH_EXCLUSIVE=value, SBATCH_CPUS_PER_GPU="3")
    assert ("wait" in made.given) == ("exclusive" in made.given) == (value not in ("0", "no"))
    assert made.keys["resources"]["cpu"] == 6


def test_a_node_may_be_in_several_partitions_and_name_the_default() -> None:
    nodes = [*NODES, node(4, {"partition": "gpu.long", "default-partition": "cpu"})]
    assert keys("-p gpu", nodes)["matching"] == [2, 4]
    for name in ("long", "gpu.long"):
        assert keys(f"-p {name}", nodes)["matching"] == [4]
    default = keys("", nodes)
    assert (default["matching"], default["JOB_PARTITION"]) == ([1], "cpu")
    with pytest.raises(ConfigError, match=r"the label default-partition: .* only gpu, long"):
        keys("", nodes[1:])


def test_a_whole_node_is_what_its_services_leave() -> None:
    held = {"cpu_millicores": 100, "memory_bytes": 1000 << 20, "devices": {"gpu": 250}}
    nodes = [{**NODES[1], "reserved_by_services": held}]
    assert keys("--exclusive -c 31 --mem=99000 -G 3", nodes)["matching"] == [2]
    for too_much in ("-c 32", "--mem=99001", "-N1 --gres=gpu:4"):
        with pytest.raises(ConfigError, match="no node can hold"):
            keys(f"--exclusive {too_much}", nodes)


@pytest.mark.parametrize("end", ["\r", "\r\n", "\r\r\n"])
def test_any_line_end_is_read(end: str) -> None:
    text = "#!/bin/sh\n#SBATCH -c 2\necho a \\\n b\n"
    script = read_script(text.replace("\n", end).encode(), "s")
    assert (script.text, script.given[0].place, len(script.notes)) == (text, "s:2", 1)


def test_a_carriage_return_within_a_line_stays() -> None:
    assert "\r" in read_script(b"#!/bin/sh\ntr -d '\r'\n", "s").text


def test_too_much_to_seal_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"the limit is 65,536.*--export"):
        request(BIG=random.Random(1).randbytes(70_000).hex()).packed_plan()


def test_no_directive_gives_another_error_than_ours() -> None:
    chance = random.Random(1)
    pieces = [*"01-:,%=_\"'\\# ?|&@[", "gpu", "9" * 30, "afterok", "B", "G", "é", "\t"]
    for _ in range(2000):
        value = "".join(chance.choices(pieces, k=chance.randint(0, 4)))
        with contextlib.suppress(ConfigError):
            keys(f"--{chance.choice([*BY_NAME])}={value}")


def test_no_name_or_letter_has_two_options() -> None:
    options = [one for group in GROUPS for one in group]
    assert len(options) == len(BY_NAME)
    for table in OF_COMMAND.values():
        letters = [option.letter for option in table.values() if option.letter]
        assert len(letters) == len({*letters})


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("-n 2", None),
        ("-c 4", "cpu=4"),
        ("-n 2 -c 4 --gpus-per-task=1", "cpu=4,gres/gpu=1"),
        ("-n 2 --gpus-per-task=a100:2", "gres/gpu:a100=2"),
    ],
)
def test_a_script_gets_the_resources_of_one_task(options: str, expected: str | None) -> None:
    assert request(options).plan["slurm"].get("SLURM_TRES_PER_TASK") == expected
