"""`zlayerd app`: applications, and their releases."""

from typing import Annotated

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.health import advice_cell, health_cell, reason_cell, verdict_cell
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.service.logs import Since, Tail, since_ms
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.applications.remarks import remarks
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.verbs.application.logs import print_logs
lazy from zlayer_native.cli.verbs.application.waiting import wait_for_release, wait_for_removal
lazy from zlayer_native.client.generated.documents import (
    ApplicationMember,
    ApplicationSummary,
    EarlierRelease,
    ReleaseView,
)

app = options.new_app("List, inspect, roll back and remove applications.", group=True)

Name = Annotated[
    str,
    typer.Argument(
        metavar="APP", autocompletion=suggestions.applications, help="Name of the application."
    ),
]
Force = Annotated[bool, typer.Option("--force", help="Also cancel or delete other owners' runs.")]

#: Characters of a commit that a table shows, as git does.
_COMMIT_CHARACTERS = 8
_STANDINGS = {
    "changed": "differs from the release",
    "left_over": "not in the release",
}


@app.command("ls")
def list_command(
    remote: Remote,
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List applications, with their health and their newest release.

    `zlayerd apply -f FOLDER --app NAME` creates one.

    Example:
        zlayerd app ls
    """
    with remote.connect(all_projects=all_projects) as api:
        page = api.applications_index(all_projects=all_projects)
    projects.across(_APPLICATIONS, api, all_projects).show(output_format, page)


def _row(item: ApplicationSummary, wide: bool) -> list[Cell]:
    release = item["release"]
    cells = [release["number"], release["state"], item["services"], item["jobs"]]
    more = [_commit(release), release["owner"] or None] if wide else []
    leading_cells = [*map(Cell, (*cells, text.since(release["at_ms"])))]
    return [
        Cell(item["name"]),
        health_cell(item),
        *leading_cells,
        reason_cell(item),
        *map(Cell, more),
    ]


_APPLICATIONS: Listing[ApplicationSummary] = Listing(
    headers=("NAME", "HEALTH", "RELEASE", "STATE", "SERVICES", "JOBS", "RELEASED", "REASON"),
    wide_headers=("COMMIT", "OWNER"),
    row=_row,
    name=lambda application: application["name"],
    empty="no applications in this project",
    gives_way=("JOBS", "SERVICES", "RELEASED"),
)


def _commit(release: ReleaseView) -> str | None:
    commit, dash, dirty = release["commit"].partition("-")
    return f"{commit[:_COMMIT_CHARACTERS]}{dash}{dirty}" or None


@app.command()
def status(remote: Remote, name: Name, output_format: options.Output = Format.TABLE) -> None:
    """Show an application: its health, its services and jobs, and its kept releases.

    Example:
        zlayerd app status shop
    """
    with remote.connect() as api:
        application = api.applications_show(name)

    def draw(wide: bool) -> None:
        facts = [("name", Cell(name)), ("health", verdict_cell(application))]
        facts.append(("current release", Cell(application["current"])))
        for service, ports in application.get("published", {}).items():
            facts.append((f"{service} publishes", Cell(", ".join(ports))))
        output.facts(facts)
        output.plain_line()
        headers = ("NAME", "KIND", "VERSION", "HEALTH", "REASON")
        output.table(headers, [*map(_member_row, application["members"])])
        output.plain_line()
        titles = ("RELEASE", "STATE", "WHEN", "OWNER", "COMMIT", "VERSIONS", "MESSAGE")
        rows = [_release_row(release, wide) for release in application["releases"]]
        output.table((*titles, *(["REASON"] if wide else [])), rows, gives_way=("OWNER", "WHEN"))

    output.show(output_format, application, [name], draw)


def _member_row(member: ApplicationMember) -> list[Cell]:
    reason = "; ".join(
        filter(None, (_STANDINGS.get(member["standing"]), member["verdict"]["reason"]))
    )
    cells = map(Cell, (member["name"], member["kind"], member["version"]))
    return [*cells, health_cell(member), advice_cell(reason)]


def _release_row(release: ReleaseView, wide: bool) -> list[Cell]:
    versions = " ".join(f"{part['name']}={part['version']}" for part in release["parts"])
    rollback = f"rollback to {release['rollback_of']}" if release["rollback_of"] else ""
    message = ": ".join(filter(None, (rollback, release["message"])))
    cells = [
        release["number"],
        release["state"],
        text.since(release["at_ms"]),
        release["owner"],
        _commit(release),
    ]
    return [
        Cell(cell or None)
        for cell in (*cells, versions, message, *([release["reason"]] if wide else []))
    ]


@app.command()
def logs(
    remote: Remote,
    name: Name,
    do_follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new output until Ctrl-C.")
    ] = False,
    since: Since = None,
    tail: Tail = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the output of an application's services, and of the newest run of each of its jobs.

    Each line begins with its replica or task. Lost or unreadable output is reported on standard
    error, and the exit code is then 3. --follow includes the new replicas of these services, but
    no services or runs that are added later.

    Examples:
        zlayerd app logs shop --since 10m
        zlayerd app logs shop --follow --tail 20
    """
    with remote.connect() as api:
        start_ms = 0 if since is None else since_ms(api, since)
        if not print_logs(api, name, output_format, follow=do_follow, since_ms=start_ms, tail=tail):
            raise typer.Exit(exits.DEGRADED)


@app.command()
def rollback(
    remote: ChangingRemote,
    name: Name,
    to: Annotated[
        int | None,
        typer.Option(metavar="RELEASE", min=1, help="A release that `app status` lists."),
    ] = None,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until it has rolled out.")] = False,
    deadline: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="Time limit for --wait; by default 5m for each service that changes, and 5m more.",
        ),
    ] = None,
    force: Force = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Return all services of an application to an earlier release, with today's secrets.

    By default that is the last release that succeeded, and differs from the present one. The
    rollback is a release itself. No job runs, and nothing is undone in a volume.

    With --wait, the exit code is 0 when it has succeeded, 3 if it failed, and 1 on timeout.

    Examples:
        zlayerd app rollback shop --wait
        zlayerd app rollback shop --to 12
    """
    limit = None if deadline is None else options.seconds(deadline, "--deadline")
    with remote.connect() as api:
        body: EarlierRelease = {"force": force} if to is None else {"force": force, "to": to}
        done = api.applications_roll_back(name, body)

        def draw(_: bool) -> None:
            for part in done["parts"]:
                output.plain_line(f"{part['name']}: {part['action']}, version {part['version']}")
            message = f"release {done['release']} began, as a rollback to {done['rollback_of']}"
            output.plain_line(f"{name}: {message}")
            for remark in remarks(done):
                output.note(remark)

        output.show(output_format, done, [name], draw)
        if wait:
            wait_for_release(api, done, limit)


@app.command("rm")
def remove(
    remote: ChangingRemote,
    name: Name,
    yes: options.Yes = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until all has stopped.")] = False,
    deadline: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Time limit for --wait; the removal continues afterwards."
        ),
    ] = "5m",
    force: Force = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Remove an application with its services, jobs and releases. Volumes and secrets stay.

    Example:
        zlayerd app rm shop --yes --wait
    """
    limit = options.seconds(deadline, "--deadline")
    check_can_ask(yes)
    with remote.connect() as api:
        if not yes:
            members = (
                member["name"]
                for member in api.applications_show(name)["members"]
                if member["version"]
            )
            confirm(f"Remove application {name}, and stop {', '.join(members) or 'nothing'}?")
        done = api.applications_remove(name, force=force)
        stopping = ", ".join(part["name"] for part in done["parts"]) or "nothing"
        output.outcome(output_format, done, name, f"{name}: being removed, stopping {stopping}")
        for remark in () if output.is_document(output_format) else remarks(done):
            output.note(remark)
        if wait:
            wait_for_removal(api, done, limit)
