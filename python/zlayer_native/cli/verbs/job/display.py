"""Tables of jobs, runs, failures and lanes."""

import re
from collections.abc import Sequence

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell, Format, resources
from zlayer_native.cli.output.health import health_cell, reason_cell, verdict_cell
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.job import results
from zlayer_native.cli.verbs.job.scripts import ArrayIndices, script_name
from zlayer_native.cli.verbs.service.display import (
    detail_cell,
    draw_node_reasons,
    draw_notes,
    draw_reasons,
    note_ends,
    version_note,
)
from zlayer_native.model.jobs import runs
from zlayer_native.model.text import cluster_clock, text
lazy from zlayer_native.client.generated.documents import (
    FailureView,
    JobChanged,
    JobShown,
    JobSummary,
    LaneView,
    RunSummary,
    Schedule,
    Usage,
)

_STYLES = {"succeeded": "green", "running": "cyan", "queued": "yellow", "failed": "red"}


def _state(word: str) -> Cell:
    return Cell(word, _STYLES.get(word, "dim"))


def duration_ms(run: RunSummary) -> float | None:
    """Return how long a run has taken so far, also before a retry; None if it has not started."""
    earlier_ms = run.get("earlier_ms", 0)
    if run["started_ms"] is None:
        return earlier_ms or None
    return earlier_ms + (run["ended_ms"] or cluster_clock.now() * 1000) - run["started_ms"]


def _run_cells(run: RunSummary) -> list[Cell]:
    return [
        Cell(run["run"]),
        _state(run["state"]),
        Cell(f"{run['succeeded']}/{run['count']}"),
        Cell(run["failed"], "red" if run["failed"] else ""),
        Cell(run["running"]),
        Cell(text.since(run["started_ms"])),
        Cell(text.span(duration_ms(run))),
    ]


_RUN_HEADERS = ("RUN", "STATE", "DONE", "FAILED", "RUNNING", "STARTED", "TOOK")


def _job_row(job: JobSummary, wide: bool) -> list[Cell]:
    run, schedule = job["run"], job["schedule"]
    cells = _run_cells(run) if run else [Cell(None)] * len(_RUN_HEADERS)
    if job["removing"] or not run:
        cells[1] = _state("removing" if job["removing"] else "scheduled")
    detail = reason_cell(job)
    cells += [Cell(text.until(job["next_run_ms"])), Cell(job.get("owner"))]
    cells += [Cell(resources.listed(job.get("resources"))), health_cell(job), detail]
    more = (schedule and _schedule_text(schedule), job["priority"], job["version"])
    return [Cell(job["name"]), Cell(script_name(job)), *cells, *map(Cell, more * wide)]


def _numbers_by_value(job: JobSummary) -> str:
    """Return a sort key that puts job 9 before job 10, and `fold-9` before `fold-10`."""
    return re.sub("[0-9]+", lambda number: number[0].zfill(20), job["name"])


def _schedule_text(schedule: Schedule) -> str:
    return f"{schedule['cron']} ({schedule['zone']})"


JOBS: Listing[JobSummary] = Listing(
    headers=("NAME", "SCRIPT", *_RUN_HEADERS, "NEXT RUN", "OWNER", "RESOURCES", "HEALTH", "DETAIL"),
    wide_headers=("SCHEDULE", "PRIORITY", "VERSION"),
    row=_job_row,
    name=lambda job: job["name"],
    empty="no jobs in this project; start one with `zlayerd run -- COMMAND` or"
    " `zlayerd job apply -f FILE`",
    gives_way=("TOOK", "RUN", "STARTED", "RESOURCES", "RUNNING"),
    optional=("SCRIPT",),
    order=_numbers_by_value,
)
RUNS: Listing[RunSummary] = Listing(
    headers=(*_RUN_HEADERS, "RESTARTS", "BY", "HEALTH", "DETAIL"),
    wide_headers=("RETRIED", "VERSION"),
    row=lambda run, wide: [
        *_run_cells(run),
        Cell(run.get("restarted")),
        Cell("schedule" if run["scheduled_ms"] else run["by"]),
        health_cell(run),
        reason_cell(run),
        *([Cell(run["retried"]), Cell(run["version"])] if wide else []),
    ],
    name=lambda run: run["run"],
    empty="no runs",
    gives_way=("BY", "TOOK", "STARTED"),
    optional=("RESTARTS",),
)


def _draw_lanes(lanes: Sequence[LaneView], indices: ArrayIndices, wide: bool) -> None:
    def row(lane: LaneView, wide: bool) -> list[Cell]:
        task = lane["task"]
        cells = [
            Cell(task),
            Cell(indices.of(task) if indices and task is not None else None),
            Cell(lane["attempt"]),
            Cell(lane.get("restarts")),
            Cell(lane["node_name"]),
            Cell(_lane_state(lane)),
            detail_cell(lane),
        ]
        if wide:
            cells += [Cell(lane["slot"]), Cell(lane["node_id"]), Cell(lane["fence"])]
        return cells

    Listing(
        headers=("TASK", "ARRAY INDEX", "ATTEMPT", "RESTARTS", "NODE", "STATE", "DETAIL"),
        wide_headers=("SLOT", "NODE ID", "FENCE"),
        row=row,
        name=lambda lane: lane["task"],
        empty="",
        optional=("ARRAY INDEX", "RESTARTS"),
    ).draw(lanes, wide)


def _lane_state(lane: LaneView) -> str:
    if lane["state"] != "healthy":
        return str(lane["state"])
    return "idle" if lane["task"] is None else "running"


def draw_run(job: JobShown, wide: bool) -> None:
    """Print one run: its failures by cause, its tasks that run, and why others wait."""
    name, run, indices = job["name"], job["run"], ArrayIndices(job)
    RUNS.draw([run] if run else [], wide)
    if run and (used := run.get("usage")):
        output.plain_line()
        output.plain_line(_usage_text(run, used))
    if run and (note := version_note(run)):
        output.plain_line()
        output.plain_line(f"version {run['version']}{note}")
    if task := job["task"]:
        facts = (
            f"array index {indices.of(task['index'])}" if indices else None,
            task["state"],
            f"attempt {task['attempt']}" if task["attempt"] else None,
            f"restart {task['restarts']}" if task.get("restarts") else None,
            task["text"],
        )
        output.plain_line()
        output.plain_line(f"task {task['index']}: {', '.join(filter(None, facts))}")
    elif job["failures"]:
        output.plain_line()
        output.table(
            ("FAILED", "CAUSE", "TASKS", *(["ARRAY INDICES"] if indices else []), "FOR EXAMPLE"),
            [_failure_row(failure, indices) for failure in job["failures"]],
        )
    if live := [lane for lane in job["lanes"] if lane["state"] is not None]:
        output.plain_line()
        _draw_lanes(live, indices, wide)
        if len(live) == len(job["lanes"]) < job["lane_count"]:
            output.note(f"the first {len(live)} lanes are listed; -o wide lists all")
    note_ends((lane for lane in job["lanes"] if not lane["state"]), lambda _: "an attempt", wide)
    if job["nodes"] or job["reasons"]:
        output.plain_line()
        if job["nodes"]:
            draw_node_reasons(job["nodes"])
        else:
            draw_reasons(job["reasons"])
    if avoided := runs.avoided_texts(job["run"], job.get("avoided", ())):
        output.plain_line()
    for line in avoided:
        output.plain_line(line)
    if run:
        for remark in run.get("notes", ()):
            output.note(f"{name}: {remark}")
        results.note(name, run, is_newest=all(item["run"] <= run["run"] for item in job["runs"]))
    if "verdict" in job and job["verdict"]["alarm"]:
        output.note(f"{name}: {verdict_cell(job).text}")
    if job["schedule"]:
        at = text.local_time(job["next_run_ms"])
        rule = _schedule_text(job["schedule"])
        output.note(f"{name}: next run at {at}, by the schedule {rule}")
    if job["last_missed_ms"]:
        output.note(f"{name}: a scheduled run was missed {text.since(job['last_missed_ms'])}")


def _usage_text(run: RunSummary, used: Usage) -> str:
    """Describe what the attempts of a run have used, as far as they have ended."""
    message = f"used: {text.span(used['cpu_ms'])} of CPU in {text.span(run['busy_ms'])} of run time"
    message += f", peak memory {text.size(used['peak_bytes'])}"
    if run["count"] > 1:
        message += f"; slowest: task {used['slowest_task']}, {text.span(used['slowest_ms'])}"
    return message + (
        f"; outputs of {run['outputs']} of {run['count']} tasks" if run["outputs"] else ""
    )


def _failure_row(failure: FailureView, indices: ArrayIndices) -> list[Cell]:
    example = failure["example"]
    node = example["node_name"] or example["node_id"]  # None, for a task that was left out.
    return [
        Cell(failure["count"], "red"),
        Cell(failure["text"]),
        Cell(runs.ranges_text(failure["tasks"], failure["count"])),
        *([Cell(indices.of_failure(failure))] if indices else []),
        Cell(f"task {example['task']}" + (f" on {node}" if node else "")),
    ]


def change(output_format: Format, response: JobChanged, message: str) -> None:
    """Print what a change did, and the remarks on it."""
    output.outcome(output_format, response, response["name"], message)
    if not output.is_document(output_format):
        draw_notes(response)
    if output_format in (Format.TABLE, Format.WIDE):
        draw_reasons(response["reasons"])


def fail_with(errors: Sequence[Exception]) -> None:
    """End a command on several jobs: print its errors, if there were any, and raise the last."""
    for error in errors[:-1]:
        output.note(str(error))
    if errors:
        raise errors[-1]
