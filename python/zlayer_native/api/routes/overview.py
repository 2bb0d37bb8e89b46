"""Handlers of `/health`, `/readyz`, `/metrics`, and the cluster's status and health."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Literal, TypedDict

from starlette.requests import Request
from starlette.responses import Response

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import pages_of
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import prometheus
from zlayer_native.api.messages.answers import Json, Unavailable
from zlayer_native.api.messages.consistency import Consistency, stale_if, wait_until_fresh
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.routes import health_metrics, metric_families
from zlayer_native.api.routes.certificates import NodeCertificates
from zlayer_native.api.routes.job_metrics import read_job_metrics
from zlayer_native.api.routes.queue_metrics import read_queue_metrics
from zlayer_native.api.security import access
from zlayer_native.api.security.auth import Scope
from zlayer_native.api.status import follows_heartbeats, shown_status
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.model.generated.services import ServiceSummary
from zlayer_native.model.generated.views import Status

#: Maximum number of services in one scrape. Each has four series, and a scrape has 10 s.
SERVICES_MAX = 20_000

#: Gauges of the core that are accurate only on the leader.
_LEADER_GAUGES = frozenset(
    {
        "beats_per_second",
        "connected_workers",
        "expiry_held",
        "leases",
        "nodes",
        "relayed_sessions",
        "transitions_in_flight",
        "ttl_ms",
    }
)


class CoreHealth(TypedDict):
    """Whether the server's core is running."""

    status: Literal["ok", "stopped"]


class Readiness(TypedDict):
    """Whether workers can enrol and report."""

    status: Literal["ready", "not ready"]


class Metrics(Response):
    """A response in the Prometheus text format."""

    media_type = "text/plain; version=0.0.4; charset=utf-8"


class Overview(Handlers):
    """Handlers of the health checks, the status and the metrics."""

    def __init__(self, core: Server, options: ApiOptions) -> None:
        super().__init__(core, options)
        self._nodes = NodeCertificates(core)

    async def health(self, request: Request) -> Json[CoreHealth] | Unavailable[CoreHealth]:
        """Check liveness: 200 while the core is running; otherwise restart the process."""
        if self._core.failed.done():
            return Unavailable({"status": "stopped"})
        return Json({"status": "ok"})

    async def ready(self, request: Request) -> Json[Readiness] | Unavailable[Readiness]:
        """Check readiness: 200 if workers can enrol and report; otherwise send no traffic."""
        if self._core.failed.done() or not self._options.is_ready():
            return Unavailable({"status": "not ready"})
        return Json({"status": "ready"})

    async def status(self, request: Request, query: Consistency) -> Json[Status]:
        """Get the cluster status, as seen by this server."""
        headers = await wait_until_fresh(query, self._core)
        return Json(shown_status(access.core(request)), headers)

    async def cluster_health(self, request: Request) -> Json[ClusterHealth]:
        """Get the cluster's health, and what needs attention.

        The leader gives the verdict, whichever server is asked. The answer is 200 for any health,
        also without a leader. With the scope `monitor`, services and jobs have no reasons.
        """
        health = await access.core(request).admin_request({"health": {}})
        if request.scope["state"]["token"].scope < Scope.READ:
            for finding in health["findings"]:
                if finding["kind"] in ("service", "job"):
                    finding["verdict"]["reason"] = ""  # It may quote the declaration.
        health = self._options.with_proxy_alarms(health, access.explicit_project(request))
        return Json(health, stale_if(not health["by_leader"]))

    async def metrics(self, request: Request) -> Metrics:
        """Get metrics in the Prometheus text format.

        There are no per-worker series, so their number does not grow with the workers. The leader
        also exports series for each service. For a project, any server answers, with the series
        of that project's services and jobs.
        """
        if access.explicit_project(request):
            return await _project_metrics(access.core(request))
        status = parse(self._core.status())
        metrics = {**self._core.metrics(), **self._options.metrics()}
        # Only the leader reports cluster-wide values, so that they are not duplicated.
        is_leader = "leader" in status and status["leader"] == status["node_id"]
        if is_leader and (end := await self._nodes.first_end()) is not None:
            metrics["certificate_node_expires_seconds"] = end
        if not follows_heartbeats(status):
            metrics = {name: value for name, value in metrics.items() if name not in _LEADER_GAUGES}
        # Concurrently: on a leader without a quorum each waits 5 s, and a scrape has 10 s.
        service_metrics, job_metrics, queue_metrics, health = await asyncio.gather(
            _service_metrics(self._core, is_leader=is_leader),
            read_job_metrics(self._core, is_leader=is_leader),
            read_queue_metrics(self._core, is_leader=is_leader),
            self._health(),
        )
        families = [
            *metric_families.core_families(metrics),
            *metric_families.status_families(status),
            *health_metrics.cluster_health_families(health, is_leader=is_leader),
            *service_metrics,
            *job_metrics,
            *queue_metrics,
        ]
        return Metrics(await asyncio.to_thread(prometheus.exposition, families))

    async def _health(self) -> ClusterHealth | None:
        with contextlib.suppress(ZLayerError):  # The core is stopping.
            health = await self._core.admin_request({"health": {}})
            return self._options.with_proxy_alarms(health)
        return None


async def _project_metrics(core: Server) -> Metrics:
    service_metrics, job_metrics, queue_metrics = await asyncio.gather(
        _service_metrics(core, is_leader=True),
        read_job_metrics(core, is_leader=True),
        read_queue_metrics(core, is_leader=True),
    )
    return Metrics(
        await asyncio.to_thread(
            prometheus.exposition, [*service_metrics, *job_metrics, *queue_metrics]
        )
    )


async def _service_metrics(core: Server, *, is_leader: bool) -> Iterable[prometheus.Metric]:
    """Return the service metrics if this server leads. Followers would only duplicate them."""
    if not is_leader:
        return metric_families.service_families([], is_complete=None)
    services: list[ServiceSummary] = []
    is_complete = False
    # The server may have just lost leadership, or be stopping. Other metrics are still served.
    with contextlib.suppress(ZLayerError):
        async for page in pages_of(core, "services", SERVICES_MAX, all_projects=True):
            services += page["items"]
        is_complete = len(services) <= SERVICES_MAX
    return metric_families.service_families(services[:SERVICES_MAX], is_complete=is_complete)
