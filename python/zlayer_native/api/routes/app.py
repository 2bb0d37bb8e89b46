"""The ASGI application: the middleware, and every route with its scope and consistency."""

import os
from functools import partial

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from zlayer_native._bridge.server import Server
from zlayer_native.api import document
from zlayer_native.api.dashboard.live_view import Dashboard
from zlayer_native.api.messages.consistency import Reads
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.middleware import SIGN_IN_PATH, SecurityMiddleware
from zlayer_native.api.protocol import ApiOptions, TokenIssuer
from zlayer_native.api.routes import dashboard_jobs, dashboard_nodes, dashboard_services
from zlayer_native.api.routes.api_tokens import ApiTokenHandlers
from zlayer_native.api.routes.applications import Applications
from zlayer_native.api.routes.artifacts import Artifacts
from zlayer_native.api.routes.ca import Ca
from zlayer_native.api.routes.certificates import Certificates
from zlayer_native.api.routes.dashboard import DashboardHandlers
from zlayer_native.api.routes.dashboard_events import DashboardEvents
from zlayer_native.api.routes.discovery import Discovery
from zlayer_native.api.routes.events import Events
from zlayer_native.api.routes.jobs import Jobs
from zlayer_native.api.routes.locks import Locks
from zlayer_native.api.routes.log_level import LogLevels
from zlayer_native.api.routes.node_checks import Checks
from zlayer_native.api.routes.nodes import Nodes
from zlayer_native.api.routes.overview import Overview
from zlayer_native.api.routes.projects import Projects
from zlayer_native.api.routes.queue import accounting, queue
from zlayer_native.api.routes.secrets import Secrets
from zlayer_native.api.routes.servers import Servers
from zlayer_native.api.routes.service_logs import ServiceLogs
from zlayer_native.api.routes.services import Services
from zlayer_native.api.routes.sign_in import SignIn
from zlayer_native.api.routes.streams import Streams
from zlayer_native.api.routes.tokens import Tokens
from zlayer_native.api.routes.traefik import Traefik
from zlayer_native.api.routes.usage import Usages
from zlayer_native.api.routes.values import Values
from zlayer_native.api.routes.volumes import Volumes
from zlayer_native.api.routing import ApiRoute
from zlayer_native.api.security import needed_grants
from zlayer_native.api.security.access import Reach
from zlayer_native.api.security.auth import Authenticator, Scope
from zlayer_native.api.security.sessions import Sessions
from zlayer_native.api.server_origins import ServerOrigins
from zlayer_native.api.stale_proxies import ROUTES_PATH
from zlayer_native.api.token_catch_up import CatchUp
from zlayer_native.api.ui.files import PageFiles

#: Route constructors that accept project tokens, which a plain `ApiRoute` rejects.
_project_route = partial(ApiRoute, reach=Reach.PROJECT)
_shared_route = partial(ApiRoute, reach=Reach.SHARED)


def create_app(
    core: Server, tokens: Authenticator, issuer: TokenIssuer, options: ApiOptions
) -> Starlette:
    """Build the API over a running core.

    Args:
        core: the running core.
        tokens: authenticates callers.
        issuer: signs new bootstrap tokens.
        options: names and addresses of this server.

    Returns:
        The application. Run `record` of its `state.history` beside it, for the dashboard's charts.
    """
    key = options.secret_key.session_key if options.secret_key else os.urandom(32)
    sessions = Sessions(tokens, key, core.cluster_time_s)
    sign_in = SignIn(core, options, sessions)
    origins = ServerOrigins(core.members, options.node_id, is_tls=options.is_tls)
    dashboard = Dashboard(core, options, origins)
    overview = Overview(core, options)
    nodes = Nodes(core, options)
    events = Events(core, options.stopping)
    bootstrap = Tokens(core, options, issuer)
    api_tokens, authority = ApiTokenHandlers(core, options, issuer.cluster_id), Ca(core, options)
    projects, project = Projects(core, options), "/api/v1/projects/{name}"
    certificates = Certificates(core, options)
    servers = Servers(core, options)
    volumes, traefik = Volumes(core, options), Traefik(core, options, origins)
    levels = LogLevels(core, options)
    values, locks = Values(core, events), Locks(core)
    services = Services(events)
    logs = ServiceLogs()
    jobs, job = Jobs(), "/api/v1/jobs/{name}"
    applications, application = Applications(), "/api/v1/applications/{name}"
    secrets = Secrets(core, options)
    discovery, read_services = Discovery(events), needed_grants.read_services
    read_nodes, read_events = needed_grants.read_nodes, needed_grants.read_events
    artifacts, artifact = Artifacts(), "/api/v1/artifacts/{sha256}"
    cluster, raft, service = "/api/v1/cluster", "/api/v1/raft", "/api/v1/services/{name}"
    node = f"{cluster}/nodes/{{node_id}}"
    value, lock = "/api/v1/values/{key:path}", "/api/v1/locks/{lock:path}"
    routes = [
        ApiRoute("GET", "/", None, document.index, Reads.NOTHING),
        ApiRoute("GET", "/health", None, overview.health, Reads.NOTHING),
        ApiRoute("GET", "/readyz", None, overview.ready, Reads.NOTHING),
        _project_route("GET", "/metrics", Scope.MONITOR, overview.metrics, Reads.LOCAL),
        _project_route(
            "GET",
            "/metrics/usage",
            Scope.MONITOR,
            Usages(core, options).metrics,
            Reads.LINEARIZABLE,
        ),
        _shared_route("GET", "/api/v1/openapi.json", Scope.READ, document.openapi, Reads.NOTHING),
        _project_route("GET", "/api/v1/status", Scope.MONITOR, overview.status, Reads.SELECTABLE),
        _project_route(
            "GET", f"{cluster}/health", Scope.MONITOR, overview.cluster_health, Reads.LEADER_FIRST
        ),
        _project_route(
            "GET", f"{cluster}/nodes", Scope.READ, nodes.index, Reads.SELECTABLE, grant=read_nodes
        ),
        _project_route("GET", node, Scope.READ, nodes.show, Reads.SELECTABLE, grant=read_nodes),
        _project_route(
            "GET", f"{node}/checks", Scope.READ, Checks(core, options).show, Reads.LOCAL
        ),
        ApiRoute("DELETE", node, Scope.OPERATE, nodes.remove),
        ApiRoute("PUT", f"{node}/drain", Scope.OPERATE, nodes.drain),
        ApiRoute("POST", f"{cluster}/drain-preview", Scope.OPERATE, nodes.preview_drain),
        ApiRoute("PUT", f"{node}/cordon", Scope.OPERATE, nodes.cordon),
        ApiRoute("PUT", f"{node}/labels", Scope.OPERATE, nodes.label),
        ApiRoute("PUT", f"{node}/name", Scope.OPERATE, nodes.rename),
        ApiRoute("POST", f"{node}/choose", Scope.ADMIN, nodes.choose_machine),
        ApiRoute("PUT", f"{node}/grants", Scope.ADMIN, nodes.grant),
        ApiRoute("GET", f"{cluster}/clients", Scope.READ, nodes.clients, Reads.SELECTABLE),
        _project_route(
            "GET",
            f"{cluster}/events",
            Scope.READ,
            events.index,
            Reads.SELECTABLE,
            grant=read_events,
        ),
        ApiRoute("GET", f"{cluster}/tokens", Scope.OPERATE, bootstrap.index, Reads.SELECTABLE),
        ApiRoute("POST", f"{cluster}/tokens", Scope.ADMIN, bootstrap.create),
        ApiRoute(
            "GET", f"{cluster}/tokens/{{jti}}", Scope.OPERATE, bootstrap.show, Reads.SELECTABLE
        ),
        ApiRoute(
            "GET",
            f"{cluster}/tokens/{{jti}}/nodes",
            Scope.OPERATE,
            bootstrap.nodes,
            Reads.SELECTABLE,
        ),
        ApiRoute("DELETE", f"{cluster}/tokens/{{jti}}", Scope.ADMIN, bootstrap.revoke),
        ApiRoute("GET", f"{cluster}/api-tokens", Scope.OPERATE, api_tokens.index, Reads.SELECTABLE),
        ApiRoute("POST", f"{cluster}/api-tokens", Scope.ADMIN, api_tokens.create),
        ApiRoute("POST", f"{cluster}/api-tokens/{{name}}/rotate", Scope.ADMIN, api_tokens.rotate),
        ApiRoute("DELETE", f"{cluster}/api-tokens/{{name}}", Scope.ADMIN, api_tokens.revoke),
        _shared_route("GET", "/api/v1/projects", Scope.READ, projects.index, Reads.LINEARIZABLE),
        ApiRoute("POST", "/api/v1/projects", Scope.ADMIN, projects.create),
        _shared_route("GET", project, Scope.READ, projects.show, Reads.LINEARIZABLE),
        ApiRoute("PUT", project, Scope.ADMIN, projects.update),
        ApiRoute("DELETE", project, Scope.ADMIN, projects.remove),
        ApiRoute("GET", f"{cluster}/ca", Scope.READ, authority.show, Reads.SELECTABLE),
        ApiRoute("POST", f"{cluster}/ca/rotate", Scope.ADMIN, authority.rotate),
        ApiRoute("POST", f"{cluster}/ca/advance", Scope.ADMIN, authority.advance),
        ApiRoute("DELETE", f"{cluster}/ca/rotation", Scope.ADMIN, authority.cancel),
        ApiRoute("GET", f"{cluster}/certificates", Scope.READ, certificates.index, Reads.LOCAL),
        _shared_route("GET", f"{raft}/peers", Scope.MONITOR, servers.index, Reads.LEADER_FIRST),
        ApiRoute("POST", f"{raft}/peers", Scope.ADMIN, servers.add),
        ApiRoute("DELETE", f"{raft}/peers/{{server_id}}", Scope.ADMIN, servers.remove),
        ApiRoute("POST", f"{raft}/leader", Scope.OPERATE, servers.transfer),
        ApiRoute(
            "GET", f"{raft}/feature-level", Scope.READ, servers.feature_level, Reads.SELECTABLE
        ),
        ApiRoute("PUT", f"{raft}/feature-level", Scope.ADMIN, servers.hold_feature_level),
        ApiRoute("GET", f"{raft}/snapshot", Scope.ADMIN, servers.snapshot, Reads.LINEARIZABLE),
        _shared_route(
            "GET",
            "/api/v1/values",
            Scope.OPERATE,
            values.index,
            Reads.LINEARIZABLE,
            grant=needed_grants.read_values,
        ),
        _shared_route("POST", "/api/v1/values", Scope.OPERATE, values.transact),
        _shared_route(
            "DELETE",
            "/api/v1/values",
            Scope.OPERATE,
            values.delete_prefix,
            grant=needed_grants.write_values,
        ),
        _shared_route(
            "GET",
            "/api/v1/value-snapshot",
            Scope.OPERATE,
            values.snapshot,
            Reads.LINEARIZABLE,
            grant=needed_grants.read_values,
        ),
        _shared_route(
            "GET",
            value,
            Scope.OPERATE,
            values.show,
            Reads.LINEARIZABLE,
            grant=needed_grants.read_value,
        ),
        _shared_route("PUT", value, Scope.OPERATE, values.put, grant=needed_grants.write_value),
        _shared_route(
            "DELETE", value, Scope.OPERATE, values.delete, grant=needed_grants.write_value
        ),
        _shared_route(
            "POST",
            "/api/v1/value-lookup",
            Scope.OPERATE,
            values.get_many,
            grant=needed_grants.read_values,
        ),
        _shared_route(
            "GET",
            "/api/v1/value-count",
            Scope.OPERATE,
            values.count,
            Reads.LINEARIZABLE,
            grant=needed_grants.read_values,
        ),
        _shared_route(
            "POST",
            "/api/v1/value-increment/{key:path}",
            Scope.OPERATE,
            values.increment,
            grant=needed_grants.write_value,
        ),
        _shared_route(
            "POST",
            "/api/v1/value-expire/{key:path}",
            Scope.OPERATE,
            values.expire,
            grant=needed_grants.write_value,
        ),
        _shared_route("GET", "/api/v1/locks", Scope.READ, locks.index, Reads.SELECTABLE),
        _shared_route("POST", lock, Scope.OPERATE, locks.acquire, grant=needed_grants.take_lock),
        _shared_route("PUT", lock, Scope.OPERATE, locks.renew, grant=needed_grants.take_lock),
        _shared_route("DELETE", lock, Scope.OPERATE, locks.release, grant=needed_grants.take_lock),
        _project_route(
            "GET",
            "/api/v1/services",
            Scope.READ,
            services.index,
            Reads.LINEARIZABLE,
            grant=read_services,
        ),
        _project_route(
            "GET", service, Scope.READ, services.show, Reads.LINEARIZABLE, grant=read_services
        ),
        _project_route(
            "GET",
            f"{service}/endpoints",
            Scope.MONITOR,
            discovery.endpoints,
            Reads.FEED,
            grant=read_services,
        ),
        _project_route(
            "GET",
            "/api/v1/discovery/prometheus",
            Scope.MONITOR,
            discovery.prometheus,
            Reads.FEED,
            grant=read_services,
        ),
        # Audited, because a program's output may contain secrets.
        _project_route(
            "GET", f"{service}/logs", Scope.READ, logs.show, Reads.LINEARIZABLE, is_audited=True
        ),
        _project_route(
            "GET", f"{service}/versions/{{version}}", Scope.READ, services.version, Reads.LOCAL
        ),
        _project_route("PUT", service, Scope.OPERATE, services.apply),
        _project_route("DELETE", service, Scope.OPERATE, services.remove),
        _project_route("POST", f"{service}/scale", Scope.OPERATE, services.scale),
        _project_route("POST", "/api/v1/internal/scale", Scope.OPERATE, services.scale_named),
        _project_route("POST", f"{service}/restart", Scope.OPERATE, services.restart),
        _project_route("POST", f"{service}/stop", Scope.OPERATE, services.stop),
        _project_route("POST", f"{service}/start", Scope.OPERATE, services.start),
        _project_route("POST", f"{service}/pause", Scope.OPERATE, services.pause),
        _project_route("POST", f"{service}/resume", Scope.OPERATE, services.resume),
        _project_route("POST", f"{service}/rollback", Scope.OPERATE, services.roll_back),
        _project_route("POST", f"{service}/rebalance", Scope.OPERATE, services.rebalance),
        _project_route("GET", "/api/v1/jobs", Scope.READ, jobs.index, Reads.LINEARIZABLE),
        _project_route("GET", job, Scope.READ, jobs.show, Reads.LINEARIZABLE),
        _project_route(
            "GET", f"{job}/logs", Scope.READ, jobs.logs, Reads.LINEARIZABLE, is_audited=True
        ),
        _project_route("PUT", job, Scope.OPERATE, jobs.apply),
        _project_route("DELETE", job, Scope.OPERATE, jobs.remove),
        _project_route("POST", f"{job}/trigger", Scope.OPERATE, jobs.trigger),
        _project_route("POST", f"{job}/cancel", Scope.OPERATE, jobs.cancel),
        _project_route("POST", f"{job}/requeue", Scope.OPERATE, jobs.requeue),
        _project_route("POST", f"{job}/retry", Scope.OPERATE, jobs.retry),
        _project_route("POST", f"{job}/fetched", Scope.OPERATE, jobs.fetched),
        _project_route(
            "GET", "/api/v1/applications", Scope.READ, applications.index, Reads.LINEARIZABLE
        ),
        _project_route("GET", application, Scope.READ, applications.show, Reads.LINEARIZABLE),
        _project_route("DELETE", application, Scope.OPERATE, applications.remove),
        _project_route("POST", f"{application}/releases", Scope.OPERATE, applications.release),
        _project_route("POST", f"{application}/rollback", Scope.OPERATE, applications.roll_back),
        _project_route(
            "GET", "/api/v1/sources/{name}", Scope.READ, applications.sources, Reads.LINEARIZABLE
        ),
        _project_route("GET", "/api/v1/queue", Scope.READ, queue, Reads.LINEARIZABLE),
        _project_route("GET", "/api/v1/accounting", Scope.READ, accounting, Reads.LINEARIZABLE),
        _project_route(
            "GET", "/api/v1/usage", Scope.READ, Usages(core, options).index, Reads.LINEARIZABLE
        ),
        _project_route("GET", "/api/v1/artifacts", Scope.READ, artifacts.index, Reads.LINEARIZABLE),
        _project_route("GET", artifact, Scope.OPERATE, artifacts.download, Reads.LOCAL),
        _project_route("PUT", artifact, Scope.OPERATE, artifacts.upload),
        _project_route("POST", f"{artifact}/offer", Scope.OPERATE, artifacts.offer),
        _project_route(
            "GET", ROUTES_PATH, Scope.MONITOR, traefik.show, Reads.CACHED, grant=read_services
        ),
        _project_route(
            "GET", "/api/v1/routes", Scope.READ, traefik.index, Reads.CACHED, grant=read_services
        ),
        _project_route(
            "GET", "/api/v1/discovery/servers", Scope.MONITOR, traefik.servers, Reads.LOCAL
        ),
        _project_route("GET", "/api/v1/volumes", Scope.READ, volumes.index, Reads.LINEARIZABLE),
        _project_route(
            "GET", "/api/v1/volumes/{volume}", Scope.READ, volumes.show, Reads.LINEARIZABLE
        ),
        _project_route("DELETE", "/api/v1/volumes/{volume}", Scope.OPERATE, volumes.remove),
        _project_route("POST", "/api/v1/volumes/{volume}/move", Scope.OPERATE, volumes.move),
        _project_route("POST", "/api/v1/volumes/{volume}/adopt", Scope.ADMIN, volumes.adopt),
        _project_route("POST", "/api/v1/volume-checks", Scope.OPERATE, volumes.check),
        ApiRoute("POST", "/api/v1/cluster/volumes/adopt", Scope.ADMIN, volumes.adopt_all),
        _project_route("GET", "/api/v1/secrets", Scope.READ, secrets.index, Reads.LINEARIZABLE),
        _project_route("POST", "/api/v1/secrets", Scope.OPERATE, secrets.put_many),
        _project_route("PUT", "/api/v1/secrets/{name}", Scope.OPERATE, secrets.put),
        _project_route("DELETE", "/api/v1/secrets/{name}", Scope.OPERATE, secrets.remove),
        ApiRoute("PUT", "/api/v1/log-level", Scope.ADMIN, levels.put),
        _shared_route("POST", f"{SIGN_IN_PATH}/codes", Scope.READ, sign_in.new_code),
        ApiRoute("POST", SIGN_IN_PATH, None, sign_in.use_code),
        _project_route("GET", "/api/v1/whoami", Scope.NONE, sign_in.whoami, Reads.LOCAL),
        *_dashboard_routes(core, dashboard, options),
    ]
    app = Starlette(
        routes=[*routes, *Streams(core, options).routes()],
        middleware=[
            Middleware(
                SecurityMiddleware,
                tokens=sessions,
                hosts=options.hosts,
                is_server_origin=origins.has,
                on_answer=options.stale_proxies.note,
                catch_up=CatchUp(core.read_barrier),
                now=core.cluster_time_s,
            ),
            Middleware(PageFiles, other_servers=origins.others),
        ],
        exception_handlers={HTTPException: _http_error},
    )
    app.router.redirect_slashes = False  # Each resource has exactly one path.
    app.state.dashboard, app.state.history = dashboard, dashboard.history
    app.state.core = core
    app.state.proxy_middlewares = options.proxy_middlewares
    return app


def _dashboard_routes(core: Server, dashboard: Dashboard, options: ApiOptions) -> list[ApiRoute]:
    cluster = DashboardHandlers(core, dashboard, options.stopping)
    nodes, services = dashboard_nodes, dashboard_services
    base = "/api/v1/dashboard"
    return [
        _project_route("GET", f"{base}/summary", Scope.READ, cluster.summary, Reads.CACHED),
        _project_route("GET", f"{base}/stream", Scope.READ, cluster.stream, Reads.CACHED),
        _project_route("GET", f"{base}/history", Scope.READ, cluster.history, Reads.CACHED),
        _project_route("GET", f"{base}/events", Scope.READ, DashboardEvents().index, Reads.LOCAL),
        _project_route("GET", f"{base}/map", Scope.READ, nodes.map, Reads.CACHED),
        _project_route("GET", f"{base}/nodes", Scope.READ, nodes.index, Reads.CACHED),
        _project_route(
            "GET", f"{base}/nodes/{{node_id}}/replicas", Scope.READ, nodes.replicas, Reads.CACHED
        ),
        _project_route("GET", f"{base}/nodes/load", Scope.READ, nodes.load, Reads.CACHED),
        _project_route(
            "GET", f"{base}/nodes/{{node_id}}/history", Scope.READ, nodes.history, Reads.CACHED
        ),
        _project_route("GET", f"{base}/services", Scope.READ, services.index, Reads.CACHED),
        _project_route("GET", f"{base}/services/{{name}}", Scope.READ, services.show, Reads.CACHED),
        _project_route(
            "GET", f"{base}/services/{{name}}/why", Scope.READ, services.why, Reads.CACHED
        ),
        _project_route("GET", f"{base}/jobs", Scope.READ, dashboard_jobs.index, Reads.CACHED),
    ]


async def _http_error(request: Request, error: Exception) -> Response:
    """Convert Starlette's own errors (no such path, no such method) to our format."""
    status = error.status_code if isinstance(error, HTTPException) else 500
    code = {404: "not_found", 405: "method_not_allowed"}.get(status, "http_error")
    detail = {
        404: "there is nothing at this path",
        405: "this method is not allowed at this path",
    }.get(status, "the request can't be served")
    request.scope["state"]["code"] = code  # For the audit line.
    headers = {"allow": _allowed_methods(request)} if status == 405 else None
    return Problem(status, code, detail).response(headers)


def _allowed_methods(request: Request) -> str:
    """List all methods of the path. The router reports only those of the first match."""
    routes = (route for route in request.app.routes if isinstance(route, Route))
    matching = (route for route in routes if route.path_regex.match(request.scope["path"]))
    return ", ".join(sorted({method for route in matching for method in route.methods or ()}))
