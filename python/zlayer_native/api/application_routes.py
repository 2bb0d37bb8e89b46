"""Reflects broken routes of an application's services in the application's health."""

from collections.abc import Iterable, Mapping

from zlayer_native.api.proxy_middlewares import ProxyMiddlewares
from zlayer_native.model.generated.applications import ApplicationView
from zlayer_native.model.generated.views import RouteView
from zlayer_native.model.scalars.projects import project_of, qualify


def find_broken_routes(routes: Iterable[RouteView], known: ProxyMiddlewares) -> dict[str, str]:
    """Map each service whose route needs an undefined middleware to an error message."""
    return {
        route["service"]: f"its route answers 503: the ingress does not define {', '.join(missing)}"
        for route in routes
        if (missing := known.missing(project_of(route["service"]), route["middlewares"]))
    }


def mark_broken_routes(app: ApplicationView, project: str, dead: Mapping[str, str]) -> None:
    """Lower the health of the members in `dead`, and of their application, to `degraded`."""
    for member in app["members"]:
        if cause := dead.get(qualify(project, member["name"])):
            named = f"{member['name']}: {cause}"
            for verdict, reason in ((member["verdict"], cause), (app["verdict"], named)):
                if verdict["health"] not in ("down", "failed"):
                    verdict["health"] = "degraded"
                verdict["reason"] = "; ".join(filter(None, (verdict["reason"], reason)))
                verdict["alarm"] = True
