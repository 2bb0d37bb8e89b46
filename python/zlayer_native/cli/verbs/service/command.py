"""`zlayerd service`: what the cluster runs on its nodes."""

import shlex
from functools import partial
from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output, projects
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.health import verdict_cell
from zlayer_native.cli.verbs.service import display as service_output
from zlayer_native.cli.verbs.service.change import (
    pause,
    rebalance,
    remove,
    restart,
    resume,
    rollback,
    scale,
    start,
    stop,
)
from zlayer_native.cli.verbs.service.endpoints import endpoints
from zlayer_native.cli.verbs.service.file import apply, diff
from zlayer_native.cli.verbs.service.logs import logs
from zlayer_native.cli.verbs.service.lookup import Name
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.paging import Page, list_services
from zlayer_native.model.reporting.origins import dotted, leaves
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import ready_of
lazy from zlayer_native.cli.verbs.service.display import ListedService
lazy from zlayer_native.client.generated.documents import ServiceShown

app = options.new_app("Deploy services and manage their replicas.", group=True)


app.command()(apply)
app.command()(diff)
app.command()(logs)
app.command()(endpoints)


@app.command("ls")
def list_command(
    remote: Remote,
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N", min=1, help="Maximum number of services to list; all by default."
        ),
    ] = None,
    all_projects: projects.AllProjects = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List services, sorted by name.

    Examples:
        zlayerd service ls --watch
        zlayerd service ls -A
    """

    def fetch() -> Page[ListedService]:
        page = list_services(api, limit, all_projects)
        listed = cast("Page[ListedService]", page)
        for service in listed["items"]:
            if ports := page.get("published", {}).get(service["name"]):
                service["publish"] = ports
        return listed

    with remote.connect(all_projects=all_projects) as api:
        listing = projects.across(service_output.SERVICES, api, all_projects)
        watching.show(api, watch, output_format, fetch, partial(listing.show, output_format))


@app.command()
def inspect(
    remote: Remote,
    name: Name,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show a service's definition, including all defaults, and its status.

    Example:
        zlayerd service inspect web -o yaml
    """
    with remote.connect() as api:
        watching.show(
            api,
            watch,
            output_format,
            lambda: api.services_show(name),
            partial(_show, output_format),
        )


def _show(output_format: Format, service: ServiceShown) -> None:
    output.show(output_format, service, [service["name"]], lambda _: _print(service))


def _print(service: ServiceShown) -> None:
    versions = [
        f"{version['version']} ({text.since(version['at_ms'])} by {version['by']}"
        f"{service_output.version_note(version)})"
        for version in service["versions"]
    ]
    spec = {**service["spec"]}
    if (command := service["spec"].get("exec")) is not None:
        spec["exec"] = shlex.join(command)
    output.facts(
        [
            ("health", verdict_cell(service)),
            ("state", service_output.state(service)),
            (
                "ready",
                Cell(f"{ready_of(service)} of {service['wanted']}, {service['pending']} pending"),
            ),
            ("rollout", Cell(service["phase"])),
            ("waits for", Cell("; ".join(service["waits"]))),
            ("changes waiting", Cell(service["changes_waiting"] or None)),
            ("superseded", Cell(service_output.superseded(service["superseded"]))),
            ("version", Cell(service["version"])),
            ("versions", Cell(", ".join(versions))),
            ("revision", Cell(service["revision"])),
            *((dotted(path), Cell(_shown(value))) for path, value in leaves(spec)),
        ]
    )


def _shown(value: object) -> object:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return value if value not in ({}, [], ()) else None


@app.command()
def ps(
    remote: Remote,
    name: Name,
    why: Annotated[
        bool,
        typer.Option("--why", help="Explain for each node why no more replicas are placed there."),
    ] = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List a service's replicas, what the service is waiting for, and why any are not placed.

    Example:
        zlayerd service ps web --why
    """
    with remote.connect() as api:
        watching.show(
            api,
            watch,
            output_format,
            lambda: api.services_show(name, why=why),
            partial(service_output.replicas, output_format),
        )


for _verb in (scale, restart, stop, start, pause, resume, rollback, rebalance):
    app.command()(_verb)
app.command("rm")(remove)
