"""`zlayerd route`: the hosts and paths that lead to services."""

from zlayer_native.cli import options, projects
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.scalars.projects import qualify
lazy from zlayer_native.client.generated.documents import RouteSummary

app = options.new_app("List the hosts and paths that lead to services.", group=True)


@app.callback()
def _group() -> None:
    """List the hosts and paths that lead to services."""


@app.command("ls")
def list_command(
    remote: Remote,
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List routes, with their services and the number of replicas that get their requests.

    A route answers 503 while it has no endpoint, or while the ingress lacks one of its middlewares,
    which is then marked as missing.

    Example:
        zlayerd route ls
    """
    with remote.connect(all_projects=all_projects) as api:
        page = api.traefik_index(all_projects=all_projects)

    def row(item: RouteSummary, wide: bool) -> list[Cell]:
        name, missing = item["service"], item["missing_middlewares"]
        service = api.shown(qualify(item["project"], name)) if all_projects else name
        middlewares = (
            f"{middleware} (missing)" if middleware in missing else middleware
            for middleware in item["middlewares"]
        )
        cells = [item["host"], item["path"], service, item["port"], str(item["endpoints"])]
        more = [", ".join(map(str, item["versions"]))] if wide else []
        return [*map(Cell, (*cells, ", ".join(middlewares) or "-", *more))]

    listing: Listing[RouteSummary] = Listing(
        headers=("HOST", "PATH", "SERVICE", "PORT", "ENDPOINTS", "MIDDLEWARES"),
        wide_headers=("VERSIONS",),
        row=row,
        name=lambda route: route["host"] + route["path"],
        empty="no routes",
    )
    listing.show(output_format, page)
    projects.note_limit(api, all_projects)
