"""Finds the rows that ids and filters select, with one request for each page of jobs."""

import functools
import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from zlayer_native.client.generated.paths import JOBS
from zlayer_native.client.http.paging import read_list
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.model.workload.variables import SBATCH_FACTS_PREFIX
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.commands import notation
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.rows import INDEX_DIGITS, Job, Row, read_indices
from zlayer_native.slurm.commands.syntax import CommandLine, split_list
from zlayer_native.slurm.facts import Fact
lazy from zlayer_native.client.generated.documents import JobsListed, JobSummary, LaneView

#: For how long `squeue` knows a job after its end: the default of Slurm's `MinJobAge`.
MIN_JOB_AGE_SECS = 300
#: Slurm's words for an unknown job, which tools search for.
INVALID_ID = "Invalid job id specified"
#: The API's limit on names in one request.
_NAMES_MAX = 200
#: The most lanes of a run that the API returns.
_ALL_LANES = 10_000
_ID = re.compile(r"0*([0-9]{1,27})(?:_(?:\*|([0-9]+|\[.+\])))?(?:\.([0-9]+|batch|extern))?")


class JobId(NamedTuple):
    """An id such as `41`, `41_3`, `41_[1-3]` or `41.batch`; `indices` is None for a whole job."""

    text: str
    number: str
    indices: list[int] | None
    step: str

    def as_task(self) -> JobId:
        """Reinterpret the number as the `SLURM_JOB_ID` of an array task."""
        if self.indices is not None or len(self.number) <= INDEX_DIGITS:
            return self
        number, index = self.number[:-INDEX_DIGITS], self.number[-INDEX_DIGITS:]
        return self._replace(number=number, indices=[int(index)])


def read_ids(words: Iterable[str], *, takes_steps: bool = False) -> list[JobId]:
    """Read ids, and lists of them; raise `ConfigError` for a word that is neither."""
    ids = []
    for text in (item for word in words for item in split_list(word) or [word]):
        invalid = f"Invalid job id {quoted(text)}"
        if (match := _ID.fullmatch(text)) is None:
            raise ConfigError(f"{invalid}: expected one such as 41, 41_3 or 41_[1-3]")
        if match[3] and not takes_steps:
            raise ConfigError(f"{invalid}: single steps are not supported; name the job")
        try:
            indices = read_indices(match[2].strip("[]")).indices() if match[2] else None
        except ConfigError as error:
            raise ConfigError(invalid + str(error).removeprefix("--array")) from None
        ids.append(JobId(text, match[1], indices, match[3] or ""))
    return ids


class Selection:
    """The jobs that a command line names with ids, `--user`, `--name` and the other filters.

    Attributes:
        users: whose jobs are selected; empty for everybody's.
        ids: after `rows`, the ids that exist, by the numbers of their jobs.
        missing: after `rows`, the ids that do not.
    """

    def __init__(self, context: Context, line: CommandLine, ids: list[JobId]) -> None:
        self._context, self._given_ids = context, ids
        self.users = {context.user} if "me" in line else {*line.items("user")}
        # A name may contain commas.
        self._names = {*line.items("name"), line.text("name")} - {""}
        self._partitions = {*line.items("partition")}
        facts: tuple[Fact, ...] = ("account", "qos")
        self._facts = {name: line.items(name) for name in facts if name in line}
        self._nodes = {*notation.read_hosts(line.items("nodelist"))}
        self.ids: dict[str, list[JobId]] = {}
        self.missing: list[str] = []

    @functools.cached_property
    def now_ms(self) -> int:
        """The cluster's time."""
        return int(self._context.api().now() * 1000)

    @functools.cached_property
    def token(self) -> str:
        """The name of the caller's token."""
        return self._context.api().sign_in_whoami()["name"]

    @property
    def recently_ms(self) -> int:
        """The earliest end time, in Unix milliseconds, of a job that `squeue` still lists."""
        return self.now_ms - MIN_JOB_AGE_SECS * 1000

    def rows(self, states: Collection[str], ended_since_ms: int | None) -> list[Row]:
        """Return the selected rows in these states, sorted by id.

        Args:
            states: long names.
            ended_since_ms: leave out jobs that ended before this; None leaves out all ended jobs.
        """
        jobs = {job.number: job for job in self._read_jobs(ended_since_ms)}
        self._resolve_ids(jobs)
        numbers = self.ids if self._given_ids else jobs
        selected = [jobs[number] for number in numbers if self._matches(jobs[number])]
        if "FAILED" in states or "PREEMPTED" in states:
            for job in selected:
                job.stopped_lanes = self._read_stopped_lanes(job)
        rows = [
            row
            for job in selected
            for row in job.rows(states, self._tasks(job))
            if not self._nodes or self._nodes.intersection(row.nodes)
        ]
        return sorted(rows, key=lambda row: row.order)

    def is_whole(self, job: Job) -> bool:
        """Return whether the ids select a job as a whole, and not just tasks of it."""
        return not self._given_ids or any(item.indices is None for item in self.ids[job.number])

    def _read_jobs(self, ended_since_ms: int | None) -> Iterator[Job]:
        names = sorted(
            {entry.number for item in self._given_ids for entry in (item, item.as_task())}
        )
        batches = [names[at : at + _NAMES_MAX] for at in range(0, len(names), _NAMES_MAX)]
        for batch in batches or [[]]:
            for view in self._read_views(batch, ended_since_ms):
                if view["name"].isdecimal() and view["run"] and "declared" in view:
                    job = Job(view, self.now_ms)
                    if "user" not in job.facts and job.owner == self.token:
                        job.user = self._context.user
                    yield job

    def _read_views(self, names: list[str], ended_since_ms: int | None) -> list[JobSummary]:
        def read_page(after: str, size: int) -> JobsListed:
            return api.jobs_index(
                after=after,
                limit=size,
                names=",".join(names),
                active=ended_since_ms is None,
                ended_since_ms=ended_since_ms,
                tasks=True,
                env_prefix=SBATCH_FACTS_PREFIX,
            )

        api = self._context.api()
        page = read_list(JOBS, read_page, first="", last_id=lambda page: page["items"][-1]["name"])
        return page["items"]

    def _read_stopped_lanes(self, job: Job) -> list[LaneView]:
        """Find out what has interrupted a job with `--no-requeue`. Other jobs cost no request."""
        if not any(span.get("end") == "interrupted" for span in job.view["tasks"]):
            return []
        try:
            lanes = self._context.api().jobs_show(job.number, max_lanes=_ALL_LANES)["lanes"]
        except ApiError as error:
            if error.code != "job_not_found":
                raise
            return []
        return [lane for lane in lanes if lane.get("stop_cause") not in (None, "cancelled")]

    def _resolve_ids(self, jobs: dict[str, Job]) -> None:
        for given in self._given_ids:
            meant = given if given.number in jobs else given.as_task()
            job = jobs.get(meant.number)
            if job and (meant.indices is None or job.tasks_of(meant.indices)):
                self.ids.setdefault(job.number, []).append(meant)
            else:
                self.missing.append(given.text)

    def _tasks(self, job: Job) -> list[int] | None:
        if self.is_whole(job):
            return None
        return job.tasks_of(
            {index for item in self.ids[job.number] for index in item.indices or ()}
        )

    def _matches(self, job: Job) -> bool:
        return (
            (not self.users or job.user in self.users)
            and (not self._names or job.name in self._names)
            and not (self._partitions and self._partitions.isdisjoint(job.partition.split(",")))
            and all(job.facts.get(name) in wanted for name, wanted in self._facts.items())
        )
