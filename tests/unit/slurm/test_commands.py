"""`squeue`, `sacct`, `scancel`, `scontrol` and `sinfo` over a fake API."""

import importlib
import shlex
import time
from typing import Any
from unittest.mock import Mock

import pytest

from tests.unit.slurm.job_requests import request
from zlayer_native.client.generated.operations import Operations
from zlayer_native.errors import ApiError, ConfigError, Refused
from zlayer_native.slurm.commands import notation
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.facts import written_facts

NOW_MS = int(time.mktime((2027, 1, 15, 12, 0, 0, 0, 0, -1))) * 1000


def span(state: str, first: int = 0, last: int = 0, **more: Any) -> dict[str, Any]:
    started = {} if state == "pending" else {"node_name": "n1", "started_ms": NOW_MS - 65_000}
    return {"first": first, "last": max(first, last), "state": state, **started, **more}


class Site:
    """Stands in for the API, and runs command lines as the user `ada`."""

    def __init__(self) -> None:
        self.jobs: dict[str, Any] = {}
        self.nodes: list[Any] = []
        self.reads = 0
        self.changes: list[tuple[str, Any]] = []
        self.warnings: list[str] = []

    def add(
        self,
        number: object,
        *spans: Any,
        name: str = "job",
        owner: str = "ada-laptop",
        **facts: str,
    ) -> Any:
        states = [one["state"] for one in spans for _ in range(one["first"], one["last"] + 1)]
        run = {
            "count": len(states),
            "running": states.count("running"),
            "succeeded": states.count("succeeded"),
            "created_ms": NOW_MS - 70_000,
            "started_ms": spans[0].get("started_ms"),
            "ended_ms": None if {"pending", "running"} & {*states} else NOW_MS - 5000,
            "message": None,
            "note": {"message": name},
            "resources": {"cpu_millicores": 2000, "memory_bytes": 4 << 30, "devices": {}},
        }
        env = written_facts({"user": "ada", "partition": "main", **facts})
        declared = {"env": env, "user": None, "workdir": "/home/ada", "timeout_ms": 3_600_000}
        view = {"name": str(number), "owner": owner, "gang": False, "priority": 0, "run": run}
        return self.jobs.setdefault(str(number), {**view, "declared": declared, "tasks": spans})

    def add_node(self, name: str, partition: str, cores: int = 0, **more: Any) -> None:
        offered = {"cpu_millicores": 4000, "memory_bytes": 8 << 30, "devices": [], "arch": "x86_64"}
        view = {"name": name, "state": "Ready", "draining": False, "cordoned": False, "drain": None}
        view |= {"replicas": cores, "reserved": {"cpu_millicores": cores * 1000}, "ip": None}
        used = {"cpu_millicores": cores * 900, "memory_bytes": cores << 30}
        view |= {"resources": used, "profile": {}, "since_ms": NOW_MS}
        self.nodes.append(
            {**view, "inventory": offered, "labels": {"partition": partition}, **more}
        )

    def now(self) -> float:
        return NOW_MS / 1000

    def everywhere(self) -> Site:
        return self

    def sign_in_whoami(self) -> Any:
        self.reads += 1
        return {"name": "ada-laptop"}

    def nodes_index(self, **_: Any) -> Any:
        self.reads += 1
        return {"items": self.nodes}

    def jobs_index(self, **query: Any) -> Any:
        self.reads += 1
        names = query["names"].split(",") if query["names"] else self.jobs
        jobs = (self.jobs[one] for one in sorted(self.jobs.keys() & names) if one > query["after"])
        since = NOW_MS if query["active"] else query["ended_since_ms"]
        kept = [job for job in jobs if (job["run"]["ended_ms"] or since) >= since]
        return {"items": kept[: query["limit"]]}

    def jobs_show(self, name: str, **_: Any) -> Any:
        self.reads += 1
        return self.jobs[name]

    jobs_cancel = Operations.jobs_cancel
    jobs_requeue = Operations.jobs_requeue
    jobs_retry = Operations.jobs_retry
    jobs_trigger = Operations.jobs_trigger

    def post(self, path: str, body: Any, _query: Any = None) -> None:
        if self.jobs[path.split("/")[-2]]["owner"] == "protected":
            raise ApiError("it belongs to another token", status=409, code="not_owner")
        self.changes.append((path.removeprefix("/api/v1/jobs/"), body))

    def execute(self, target: str, argv: list[str]) -> int:
        self.changes.append((target, [word for word in argv if word.startswith("--")]))
        return 0

    def __call__(self, text: str, **variables: str) -> list[str]:
        name, *words = shlex.split(text)
        command = importlib.import_module(f"zlayer_native.slurm.commands.{name}")
        context = Context(lambda: self, "ada", self.warnings.append, self.execute)
        return [*command.run(command.SYNTAX.read(words, variables), context)]


@pytest.fixture
def site() -> Site:
    site = Site()
    site.add(9, span("running"), name="train", output="%x-%j.out")
    ended = span("succeeded"), span("failed", 1, end={"exit": 3})
    site.add(10, *ended, span("running", 2), span("pending", 3, 5), array="1-7:2,8,20%1")
    site.add(11, span("pending"), user="bob", owner="bob", partition="gpu,long")
    site.add(12, span("failed", end="timed_out"))
    site.add("backup", span("running"))
    site.add_node("n10", "main")
    site.add_node("n9", "main")
    site.add_node("n1", "gpu.main", cores=4)
    site.add_node("n2", "gpu", cores=1, cordoned=True)
    site.add_node("n3", "gpu", state="Unreachable", resources=None)
    return site


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("squeue -ho %i", "11 10_[7-8,20%1] 9 10_5"),
        ("squeue -hro %i --me -t pd", "10_7 10_8 10_20"),
        ("squeue -ho %i -p long", "11"),
        ("squeue -ho %i -w n[1-2] -S -i", "10_5 9"),
        ("squeue -ho %i:%t -j 10_[1,8],12,99 -t all", "10_1:CD 10_8:PD 12:TO"),
        ("squeue -ho %i -j 12", ""),
        ("squeue -ho %i,%A,%F,%K -j 100000005", "10_5,100000005,10,5"),
        ("squeue -ho %M,%L,%.3l,%m,%C,%3j -n train", "1:05,58:55,1:00:00,4G,2,tra"),
        ("squeue -hO stdout: --job=9", "/home/ada/train-9.out"),
        ("sacct -nPb -s f,to -X", "10_3|FAILED|3:0 12|TIMEOUT|0:0"),
        ("sacct -nP -o jobid -j 11 -j 12", "11 12 12.batch"),
        ("sacct -np -o jobid -j 12.batch,9.0", "12.batch|"),
        ("sacct -nP -o jobid -s pd", "10_[7-8,20%1]"),
        ("sacct -anP -o jobidraw -s pd", "10 11"),
        ("sacct -nXP -o jobid -s to -S now-2", ""),
        ("sacct -nXP -o jobid -E 11:00", ""),
        ("sacct -XP -o elapsed,reqmem --units=m -j 12", "Elapsed|ReqMem 00:01:00|4096M"),
        (
            "sinfo -ho %P:%t:%N",
            "gpu:down*:n3 gpu:drng:n2 gpu:alloc:n1 main:alloc:n1 main:idle:n[9-10]",
        ),
        ("sinfo -ho %F,%C", "2/2/1/5,5/8/7/20"),
        ("sinfo -Nho %N -t idle,drain", "n2 n9 n10"),
        ("sinfo -Rrho %N:%E", "n2:cordoned"),
        ("sinfo -ho %P,%G,%l,%p,%c,%m -p main", "main,(null),infinite,1,4,8192"),
        ("sinfo -ho %R,%O,%e", "gpu,0.90-N/A,4096-N/A main,0.00-3.60,4096-8192"),
        ("sinfo -Nho %N,%e -p gpu -S -e", "n2,7168 n1,4096 n3,N/A"),
        ("sinfo -hO StateComplete: -n n[2-3]", "down+not_responding mixed+drain"),
        ("squeue -hO exit_code:/,PendingTime: -t f,pd -j 10_3,11", "0/70 768/5"),
        ("sacct -nXP -o reserved,plannedcpuraw,maxvmsize -j 12", "00:00:05|10|"),
        ("sacct -P -o u,max,reqcpu,res -j 99", "User|MaxRSS|ReqCPUS|Restarts"),
        ("scontrol show hostlist a08,a09,a10,a12,b,c1", "a[08-10,12],b,c1"),
    ],
)
def test_commands_print_the_expected_output(site: Site, line: str, expected: str) -> None:
    assert site(line) == expected.split()


@pytest.mark.parametrize(
    ("line", "count"),
    [("squeue -t all -o %all", 52), ("sinfo -O All", 42), ("sacct -lP", 54)],
)
def test_every_job_and_node_has_all_fields(site: Site, line: str, count: int) -> None:
    header, *rows = site(line)
    assert {len(row.split("|")) for row in rows} == {len(header.split("|"))} == {count}


def test_the_full_name_of_a_field_selects_that_field(site: Site) -> None:
    names = site("sacct -e")
    assert site(f"sacct -Pj 99 -o {','.join(names)}") == ["|".join(names)]
    assert {len(row.split("|")) for row in site("sacct -Po all")} == {len(names)}


def test_the_fields_show_what_was_submitted(site: Site) -> None:
    options = "-C fast -x n[1-2] -c3 --gpus-per-task=2 --exclusive -i in-%j -d afterok:9:12"
    site.add(20, span("pending"), **request(options).facts)["run"]["awaited"] = {"9": 1}
    assert site("squeue -hj 20 -o '%f %x %h %E'") == ["fast n[1-2] NO afterok:9(unfulfilled)"]
    named = "cpus-per-task:;,tres-per-task:;,AllocNodes:;,EligibleTime:;,STDIN:"
    assert site(f"squeue -hj 20 -O '{named}'") == ["3;gres:gpu:2;login;N/A;/home/ada/in-20"]


def test_recorded_usage_is_shown_for_the_step(site: Site) -> None:
    site.jobs["12"]["run"]["usage"] = {"cpu_ms": 61_000, "peak_bytes": 2048}
    lines = site("sacct -nPj 12 -o AveCPU,MaxRSSNode,TRESUsageInTot")
    assert lines == ["||", "00:01:01|n1|cpu=00:01:01,mem=2K"]


def test_an_option_wins_over_its_variable(site: Site) -> None:
    assert site("squeue -h -u bob", SQUEUE_FORMAT="%u", SQUEUE_USERS="ada") == ["bob"]


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("squeue --iterate", "--iterate is not supported"),
        ("sinfo -o '%P %W'", "'%W' is not supported"),
        ("squeue -O SiblingsActive", "'SiblingsActive' is not supported"),
        ("squeue -o %99999i", "at most 10,000"),
        ("squeue -t asleep", "'asleep' is not a job state"),
        ("squeue -M other", "'other'"),
        ("squeue -j 99", "Invalid job id specified"),
        ("sacct -o JobID,AveGPU", "'AveGPU' is not supported"),
        ("sacct -S 2027-13-01", "--starttime"),
        ("sacct 9", "unexpected argument '9'"),
        ("sinfo -n 'n[1'", "list of nodes"),
        ("scancel", "No job identification"),
        ("scancel --me ''", "Invalid job id ''"),
        ("scancel --name=", "--name: its value is empty"),
        ("scancel -u ,", "--user: its value is empty"),
        ("scancel 9 backup", "'backup'"),
        ("scancel 9.0", "single steps"),
        ("scancel 10_[5-1]", "5-1"),
        ("scancel -i 9", "-i is not supported"),
        ("scancel -s '' 9", "--signal"),
        ("scontrol hold 9", "'hold' is not supported"),
        ("scontrol show reservation", "'show reservation' is not supported"),
        ("scontrol show node n7", "'n7' not found"),
        ("scontrol requeue 9 99", "Invalid job id specified: 99"),
    ],
)
def test_a_refusal_names_its_cause_and_changes_nothing(site: Site, line: str, named: str) -> None:
    with pytest.raises(ConfigError, match=named):
        site(line)
    assert site.changes == []


@pytest.mark.parametrize(
    ("line", "changes"),
    [
        ("scancel 9,11 12", [("11/cancel", {}), ("9/cancel", {})]),
        ("scancel 10_[3-7] 10_20", [("10/cancel", {"tasks": "2-3,5"})]),
        ("scancel -t PENDING", [("10/cancel", {"tasks": "3-5"})]),
        ("scancel --me", [("10/cancel", {}), ("9/cancel", {})]),
        ("scancel -u bob", [("11/cancel", {})]),
        ("scancel -n train,job", []),
        ("scancel 9_0 10_2 99", []),
        ("scancel -s KILL 9", [("9/cancel", {"now": True})]),
        ("scancel 10 -f --signal SIGUSR2", [("10.2", ["--signal=12", "--full"])]),
        ("scontrol requeue 10_5", [("10/requeue", {"tasks": "2"})]),
        ("scontrol requeue 12", [("12/retry", {})]),
    ],
)
def test_commands_request_the_expected_changes(site: Site, line: str, changes: list[Any]) -> None:
    assert site(line) == []
    assert site.changes == changes


def test_one_ended_task_is_not_requeued_with_the_others(site: Site) -> None:
    site.add(20, span("failed", 0, 1), array="1-2")
    with pytest.raises(Refused, match="zlayerd job retry 20"):
        site("scontrol requeue 20_1")
    assert site.changes == []


def test_scancel_spares_a_colleague_with_the_same_login_name(site: Site) -> None:
    site.add(20, span("running"), name="train", owner="other-laptop")
    site("scancel -u ada -n train")
    assert site.changes == [("9/cancel", {})]
    assert "other-laptop" in site.warnings[0]


def test_cancelling_a_job_that_has_just_been_removed_is_no_error(site: Site) -> None:
    site.post = Mock(side_effect=ApiError("no such job", status=404, code="job_not_found"))
    assert site("scancel 9 11") == []
    assert site.post.call_count == 2


def test_scancel_goes_on_after_a_refusal_and_then_fails(site: Site) -> None:
    site.add(20, span("pending"), owner="protected")
    with pytest.raises(Refused, match="job 20: it belongs"):
        site("scancel 20 9")
    assert site.changes == [("9/cancel", {})]


@pytest.mark.parametrize("array", ["", "nonsense", "1-9"])
def test_an_array_whose_indices_are_unknown_is_one_job(site: Site, array: str) -> None:
    site.add(20, span("succeeded"), span("running", 1), array=array, user="")
    assert site("squeue --me -hj 20 -o %i:%t") == ["20:R"]
    site("scancel 20_1")
    assert (site.changes, site.warnings) == ([], ["warning: Invalid job id specified: 20_1"])


def test_a_name_stays_text(site: Site) -> None:
    site.add(20, span("running"), name="%i{0}|\x1b\n lr=1 JobState=FAILED")
    line = r"%i{0}\x7c\x1b\n lr=1 JobState=FAILED|RUNNING"
    assert site("squeue -hj 20 -o %j|%T") == site("sacct -nXPj 20 -o JobName,State") == [line]
    (record,) = site("scontrol -o show job 20")
    assert r"JobName=%i{0}|\x1b\n lr=1 JobState\x3dFAILED " in record


def test_many_jobs_take_a_request_for_each_page() -> None:
    site = Site()
    for number in range(1, 1501):
        site.add(number, span("pending"))
    assert site("squeue -ho %i") == [*site.jobs]
    assert site.reads == 2
    assert site(f"sacct -nPo jobid -j {','.join(site.jobs)}") == [*site.jobs]
    assert site.reads == 2 + 8


@pytest.mark.parametrize(
    ("text", "hours_ago"),
    [("now-2days", 48), ("now-1hour", 1), ("today", 12), ("09:00", 3), ("01/14", 36), ("0114", 36),
     ("2027-01-14", 36), ("2027-01-15T10:00", 2), ("01/15/27-11:00:00", 1)],
)  # fmt: skip
def test_time_arguments_are_parsed(text: str, hours_ago: int) -> None:
    assert notation.read_moment(text, "-S", NOW_MS) == NOW_MS - hours_ago * 3_600_000


def test_squeue_lists_waiting_jobs_by_their_expected_start(site: Site) -> None:
    site.jobs["10"]["run"]["expected_start_ms"] = NOW_MS + 7_200_000
    site.add(13, span("pending"))["run"]["expected_start_ms"] = NOW_MS + 60_000
    assert [(line.split()[0], line.split()[5]) for line in site("squeue --start")] == [
        ("JOBID", "START_TIME"),
        ("13", "2027-01-15T12:01:00"),
        ("10_[7-8,20%1]", "2027-01-15T14:00:00"),
        ("11", "N/A"),
    ]
    assert site("squeue --start -hr -j 10 -o %S") == ["2027-01-15T14:00:00", "N/A", "N/A"]
    shown = " ".join(site("scontrol show job 13"))
    assert "StartTime=2027-01-15T12:01:00 EndTime=2027-01-15T13:01:00" in shown
    assert site("sacct -nXP -j 13 -o Start") == ["Unknown"]


def test_a_preempted_task_that_is_not_requeued_is_preempted(site: Site) -> None:
    lost = span("failed", 1, end="interrupted", node_name="n2")
    tasks = span("failed", end="interrupted"), lost, span("failed", 2, end={"exit": 3})
    stops = [("n1", "preempted"), ("n2", "node_lost"), ("n1", "cancelled")]
    job = site.add(20, *tasks, array="0-2")
    job["lanes"] = [{"node_name": node, "stop_cause": cause} for node, cause in stops]
    assert site("sacct -nPb -s pr") == ["20_0|PREEMPTED|0:0", "20_0.batch|CANCELLED|0:0"]
    assert site("squeue -h -t all -j 20 -S i -o %t") == ["PR", "F", "F"]


def test_a_task_that_is_held_up_on_its_node_is_shown_with_the_reason(site: Site) -> None:
    site.add(20, span("running", lane_state="starting", detail="node fault: /tmp is read-only"))
    site.add(21, span("running", lane_state="fetching"))
    site.add(22, span("running", lane_state="unknown"))
    site.add(23, span("failed", end={"not_started": "no such file"}))
    verdict = {"health": "down", "reason": "it can never fit"}
    site.add(24, span("pending"))["run"] |= {"verdict": verdict, "failed": 0, "message": "no GPU"}
    assert site("squeue -h -t all -j 20,21,22,23,24 -S i -o '%t %M %r'") == [
        "CF 0:00 node fault: /tmp is read-only",
        "CF 0:00 fetching",
        "R 1:05 no contact with its node",
        "F 1:00 JobLaunchFailure",
        "PD 0:00 it can never fit: no GPU",
    ]
    assert site("squeue -h -t R -j 20 -o %R") == ["(node fault: /tmp is read-only)"]
    assert site("sacct -nXP -j 21 -o State,Reason") == ["CONFIGURING|fetching"]
