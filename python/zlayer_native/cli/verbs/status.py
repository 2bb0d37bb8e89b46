"""`zlayerd status`: the cluster at a glance."""

import time
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Final

import typer

from zlayer_native.cli import options, output, projects
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.health import advice_cell, verdict_cell
from zlayer_native.cli.verbs.clock import signed_span
from zlayer_native.client.admin.clocks import lacks_measurements, wrong_clocks
from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, Unreachable
from zlayer_native.model.scalars.projects import shown
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import verdict_of, verdict_text
from zlayer_native.system.processes import exits
lazy from zlayer_native.client.generated.documents import (
    ClusterHealth,
    Finding,
    Member,
    ServerList,
    Status,
    Verdict,
)
lazy from zlayer_native.client.http.node_lookup import State, list_nodes

if TYPE_CHECKING:

    class _Report(Status):
        """The document that the command prints."""

        servers: ServerList
        verdict: Verdict
        health: ClusterHealth
        degraded: list[str]


app = options.new_app()

#: Code of the error of `find_secret` for a file that is not there.
_NO_SECRET = "no_token"  # noqa: S105 - a word, no secret.
#: Poll interval of `--wait` in seconds. A server starts within a second.
_LOOK_SECS = 0.1
#: Seconds for which `--wait` lets nodes make their first connection to a server that has started.
_CONNECT_SECS = 10.0
#: Maximum services or jobs that this command fetches and counts itself. If there are more, the
#: server counts them in its cached list.
_COUNTED_MAX = 200

#: Maps reworded alarms to their original text, which the field `degraded` keeps so that scripts do
#: not break.
_FOR_PROGRAMS = {"there is no leader": "no server leads"}
_STATES: Final = ("Ready", "Suspect", "Unreachable", "Draining", "Left")


@app.command()
def status(
    remote: Remote,
    check: Annotated[
        bool,
        typer.Option(
            "--check",
            help="Exit with code 3 if the cluster's health is an alarm, for example because a"
            " server, a node or a service is down, or a scheduled job has failed; or if the queried"
            " server is not ready. The reasons are printed on standard error.",
        ),
    ] = False,
    wait: Annotated[
        str | None,
        options.duration("First wait up to this long for the server to be running and ready."),
    ] = None,
    all_projects: projects.AllProjects = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show a summary of the cluster's status.

    With a project, only its services and jobs count towards the health.

    Examples:
        zlayerd status --wait 30s
        zlayerd status --watch
        zlayerd status --check -o json
    """
    if watch and check:
        raise typer.BadParameter("--check can't be combined with --watch")
    limit = 0 if wait is None else options.seconds(wait, "--wait")
    deadline = time.monotonic() + limit
    if wait is not None:
        _wait_until_ready(remote, limit)

    def show(report: _Report) -> None:
        def draw(_: bool) -> None:
            _print(report, _workloads(api) if report["servers"]["leader"] is not None else [])

        output.show(output_format, report, [report["cluster_id"]], draw)
        projects.note_limit(api, all_projects, unless_named=True)

    with remote.connect(all_projects=all_projects) as api:
        if watch:
            watching.show(api, watch, output_format, lambda: _fetch(api), show)
        report = _fetch_once_connected(api, min(deadline, time.monotonic() + _CONNECT_SECS))
        show(report)
    leader, health = report["servers"]["leader"], report["health"]
    if check and not health["by_leader"] and report["expiry_held"] is None and leader is not None:
        output.note(f"not checked: whether lease expiry is held; ask the leader, server {leader}")
    if check and health["verdict"]["alarm"]:
        output.note(verdict_text(health["verdict"]))
        raise typer.Exit(exits.DEGRADED)


def _wait_until_ready(remote: Remote, limit: int) -> None:
    """Wait until a server is ready. A starting server may not have written its secret yet.

    Raises:
        ApiError: it takes longer than `limit` seconds, or the error is permanent.
    """
    end = time.monotonic() + limit
    while True:
        trouble: ApiError = Unreachable("the server is up and not ready yet")
        try:
            with remote.connect() as api:
                # `_fetch` reports a leader that still does not answer at the end.
                if api.is_ready() and (time.monotonic() >= end or _leader_answers(api)):
                    return
        except ApiError as error:
            if not is_transient(error) and error.code != _NO_SECRET:
                raise
            trouble = error
        if time.monotonic() >= end:
            trouble.add_note(f"still the case after waiting {text.span(limit * 1000)}")
            raise trouble
        time.sleep(_LOOK_SECS)


def _leader_answers(api: Api) -> bool:
    """Whether the leader serves requests. In mode static, a node is ready before that."""
    try:
        api.services_index(limit=1)
    except ApiError as error:
        return not is_transient(error)
    return True


def _fetch_once_connected(api: Api, deadline: float) -> _Report:
    """Fetch the report. Until the deadline, wait for nodes that are about to connect.

    A server that is also a node is ready a moment before that node has connected to it.
    """
    report = _fetch(api)
    while report["verdict"]["alarm"] and time.monotonic() < deadline:
        if _has_connecting_nodes(api):
            time.sleep(_LOOK_SECS)
        else:
            deadline = 0  # The node may just have connected, so fetch once more.
        report = _fetch(api)
    return report


def _has_connecting_nodes(api: Api) -> bool:
    try:
        suspects = list_nodes(api, states=[State.SUSPECT])["items"]
    except ApiError:  # Such as for a token that may not list nodes.
        return False
    return any(node["reason"] in ("enrolled", "not_reconnected") for node in suspects)


def _workloads(api: Api) -> list[tuple[str, Cell]]:
    """Count the services by health and the jobs by state; nothing if they can't be listed."""
    everywhere = None if api.project_query else True
    try:
        services = api.services_index(all_projects=everywhere, limit=_COUNTED_MAX)["items"]
        by_health: Mapping[str, int] = Counter(verdict_of(item)["health"] for item in services)
        if len(services) == _COUNTED_MAX:
            by_health = api.services_index(all_projects=everywhere, offset=0, limit=1)["counts"]
        page = api.jobs_index(all_projects=everywhere, limit=_COUNTED_MAX)
        by_state: Mapping[str, int] = Counter(
            job["run"]["state"] if job["run"] else "scheduled" for job in page["items"]
        )
        if len(page["items"]) == _COUNTED_MAX or page.get("more"):
            by_state = api.jobs_index(all_projects=everywhere, offset=0, limit=1)["counts"]
    except ApiError:  # No leader, or a token that may only monitor.
        return []
    return [("services", _counts(by_health)), ("jobs", _counts(by_state))]


def _counts(by_state: Mapping[str, int]) -> Cell:
    parts = ", ".join(f"{count} {state}" for state, count in sorted(by_state.items()) if count)
    return Cell(f"{sum(by_state.values())}: {parts}" if parts else 0)


def _fetch(api: Api) -> _Report:
    """Read the status, the servers and the cluster's health, as one document."""
    status = api.overview_status()
    servers = api.servers_index()
    health = api.overview_cluster_health()
    further = []
    if not health["alarms"] and _out_of_contact(status):
        # A node has connected between the two reads, or a large cluster has reused its verdict.
        status = api.overview_status()
        further += _out_of_contact(status)
    if not api.is_ready():
        further.append("the server is not ready")
    alarms = [_FOR_PROGRAMS.get(alarm, alarm) for alarm in health["alarms"]] + further
    if further:
        word = health["verdict"]["health"] if health["alarms"] else "degraded"
        reason = ", ".join([*health["alarms"], *further])
        health["verdict"] = {"health": word, "reason": reason, "alarm": True}
    verdict = health["verdict"]
    return {**status, "servers": servers, "verdict": verdict, "health": health, "degraded": alarms}


def _out_of_contact(status: Status) -> list[str]:
    counts = status["workers"]
    return [f"{counts[state]} {state}" for state in ("Suspect", "Unreachable") if counts[state]]


def _clocks(report: _Report) -> Cell:
    """Describe the servers' clocks: the largest skew, or each one that is wrong."""
    clock = report["clock"]
    wrong = wrong_clocks(clock)
    if wrong:
        listed = [
            f"server {server['id']} by {signed_span(server['skew_ms'] or 0)}" for server in wrong
        ]
        return Cell(f"wrong: {', '.join(listed)}", "yellow")
    if not clock["agreed"]:
        if lacks_measurements(clock, report["servers"]["items"]):
            return Cell("not compared yet: too few servers have been measured")
        return Cell("no majority of the servers' clocks agrees", "yellow")
    skew_ms = max((abs(server["skew_ms"] or 0) for server in clock["servers"]), default=0)
    return Cell(f"within {text.span(skew_ms)} of each other", "green")


def _backups(health: ClusterHealth) -> Cell:
    """Describe the newest scheduled backup, and the servers whose backups fail."""
    if not (backups := health.get("backups")):
        return Cell("not scheduled")
    summary = "none yet"
    if backups["newest_ms"] is not None:
        summary = f"newest {text.since(backups['newest_ms'])}, on server {backups['newest_on']}"
    if failing := ", ".join(f"server {server}" for server in backups["failing"]):
        return Cell(f"{summary}; failing on {failing}", "yellow")
    return Cell(summary)


def _quorum(servers: ServerList, down: set[int | None]) -> Cell:
    """Describe how many voters respond and how many a quorum needs; or the nodes in mode static."""
    voters = [item for item in servers["items"] if item["voter"]]
    if not voters:
        return _nodes(servers, down)
    needed = len(voters) // 2 + 1
    if servers["leader"] is None:
        return Cell(f"no leader: an election needs {needed} of {len(voters)} servers", "red")
    silent = [voter for voter in voters if voter["id"] in down]
    answer = len(voters) - len(silent)
    learners = len(servers["items"]) - len(voters)
    more = f"; non-voters: {learners}" if learners else ""
    summary = (
        f"{answer} of {len(voters)} reachable, {needed} needed; leader: {servers['leader']}{more}"
    )
    return Cell(summary, "yellow" if silent else "green")


def _nodes(servers: ServerList, down: set[int | None]) -> Cell:
    """Describe the nodes of mode `static`, as the asked one sees them."""
    silent = [item["id"] for item in servers["items"] if item["id"] in down]
    reachable = len(servers["items"]) - len(silent)
    summary = f"{reachable} of {len(servers['items'])} reachable; leader: {servers['leader']}"
    return Cell(summary, "yellow" if silent else "green")


def _print(state: _Report, workloads: list[tuple[str, Cell]]) -> None:
    servers, health = state["servers"], state["health"]
    judged: list[Member | Finding] = [*servers["items"], *health["servers"]]
    down = {server["id"] for server in judged if verdict_of(server)["health"] == "down"}
    workers, log, gpus = state["workers"], state["log"], state.get("gpus")
    by_state = ", ".join(f"{workers[name]} {name}" for name in _STATES if workers[name])
    # The leader alone knows of the sessions and heartbeats of all workers.
    is_known = state["beats_per_second"] is not None
    connected = f", {workers['connected']} connected" if is_known else ""
    beats = f"{state['beats_per_second']}/s, at most {state['max_heartbeats_per_second']}/s"
    unknown = Cell("not known here; ask the leader")
    server = (
        f"{state['node_id']} ({state['role']}, term {state['term']}), version {state['version']},"
        f" up {text.span(state['uptime_ms'])}"
    )
    output.facts(
        [
            ("health", verdict_cell(state)),
            *map(_finding, health["findings"]),
            ("cluster", Cell(state["cluster_id"])),
            ("server", Cell(server)),
            *([("servers", _quorum(servers, down))] if servers["items"] else []),
            *(("peers", advice_cell(note, "yellow")) for note in servers.get("notes", ())),
            ("clocks", _clocks(state)),
            *([("backups", _backups(health))] if health["by_leader"] else []),
            ("workers", Cell(f"{workers['total']}{connected}")),
            ("states", Cell(by_state)),
            *([("gpus", Cell(text.gpus(gpus["total"], gpus["held"])))] if gpus else []),
            *workloads,
            ("ttl", Cell(text.span(state["ttl_ms"])) if is_known else unknown),
            ("heartbeats", Cell(beats) if is_known else unknown),
            ("worker port", Cell(state["listen"])),
            ("events", Cell(f"revision {state['revision']}")),
            ("log", Cell(f"index {log['last_index']}, {text.size(log['bytes'])}")),
            ("commit", Cell(f"p50 {_ms(log['commit_p50_us'])}, p99 {_ms(log['commit_p99_us'])}")),
            ("fsync", Cell(f"p50 {_ms(log['fsync_p50_us'])}, p99 {_ms(log['fsync_p99_us'])}")),
        ]
    )


def _finding(finding: Finding) -> tuple[str, Cell]:
    cell = verdict_cell(finding)
    name = shown(finding["name"]) if finding["kind"] in ("service", "job") else finding["name"]
    line = f"{finding['kind']} {name or finding['id']}: {cell.text}"
    return "alarm" if finding["verdict"]["alarm"] else "notice", Cell(line, cell.style)


def _ms(microseconds: float) -> str:
    return f"{microseconds / 1000:.1f}ms"
