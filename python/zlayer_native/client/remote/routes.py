"""The routes of a cluster's services."""

from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native._public import public
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.group import Group, from_document


@public
@dataclass(frozen=True)
class RouteInfo:
    """A host and path whose requests the ingress sends to a service.

    Attributes:
        service: name of the service, without its project.
        project: name of its project.
        host: the host name.
        path: this path and all below it.
        port: name of the port that gets the requests.
        middlewares: those that the requests pass, in order.
        missing_middlewares: those that an ingress has said it lacks; the route then answers 503.
        versions: the versions of the service that have this route.
        endpoints: number of replicas that get its requests now.
    """

    service: str
    project: str
    host: str
    path: str
    port: str
    middlewares: tuple[str, ...]
    missing_middlewares: tuple[str, ...]
    versions: tuple[int, ...]
    endpoints: int


@public
class ClusterRoutes(Group):
    """The routes of a cluster, as in `zlayerd route`."""

    async def list(self, *, all_projects: bool = False) -> Sequence[RouteInfo]:
        """Return the routes, sorted by project, host and path.

        Args:
            all_projects: those of all projects that the caller may see.
        """
        backend = self._backend.across(all_projects)
        page = await backend.read(Api.traefik_index, all_projects=all_projects)
        return [from_document(RouteInfo, route) for route in page["items"]]
