"""Services of a test's cluster: applying them, waiting for them, and their last output."""

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from zlayer_native.blocking.remote import RemoteConnection
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote import connection
from zlayer_native.errors import ApiError, ConfigError, RolloutTimeout, ZLayerError
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.services import Service, read_services
from zlayer_native.model.views.applied import Applied
from zlayer_native.model.views.jobs import JobView
from zlayer_native.model.views.services import ServiceChange, ServiceView
from zlayer_native.pytest_plugin.daemons import Daemons


def connection_over(api: Api) -> RemoteConnection:
    """Return a blocking connection that uses `api`. Closing the connection closes `api`."""
    return RemoteConnection(connection.RemoteConnection(api))


@contextlib.contextmanager
def _unwrap_api_errors() -> Iterator[None]:
    """Re-raise the original `ApiError` that the connection translated; tests expect that."""
    try:
        yield
    except ZLayerError as error:
        if isinstance(error.__context__, ApiError):
            raise error.__context__ from None
        raise


def apply(
    daemons: Daemons,
    given: Service | Mapping[str, Any] | str | os.PathLike[str],
    *,
    wait: bool,
    accept_volumes: Sequence[str],
) -> ServiceView:
    """Apply services one after another, once all have been checked; return the last one."""
    is_single = isinstance(given, Service | Mapping)
    for service in [given] if is_single else read_services(str(given)):
        with connection_over(daemons.api()) as cluster, _unwrap_api_errors():
            change = cluster.services.apply(service, accept_volumes=accept_volumes)
        view = get_service(daemons, change, wait=wait)
    return view


def is_application(path: str | os.PathLike[str]) -> bool:
    """Whether the files at `path` must be applied together, as by `zlayerd apply`.

    That is so if they have jobs, `needs` or volumes, or if a file declares neither a service nor a
    job.
    """
    try:
        sources = Sources([os.fspath(path)], {}, [])
    except ConfigError:
        return False
    documents = (document.data for document in sources.documents)
    return bool(sources.skipped) or any(
        data.get("kind") == "job" or "needs" in data or "volumes" in data for data in documents
    )


def deploy(
    daemons: Daemons, path: str | os.PathLike[str], *, wait: bool, **how: Any
) -> ServiceView | JobView:
    """Apply an application; return its last service, or its last job if it has no service."""
    with connection_over(daemons.api()) as cluster:
        with _unwrap_api_errors():
            results = cluster.apply(path, **how)
        for applied in results if wait else ():
            if applied.kind == "service":
                get_service(daemons, applied, wait=True)
            elif applied.run is not None:
                _check_workers(cluster, applied.name)
                cluster.jobs.wait(applied, daemons.timeout)
        if services := [applied.name for applied in results if applied.kind == "service"]:
            return cluster.services.get(services[-1])
        return cluster.jobs.get(results[-1].name)


def _check_workers(cluster: RemoteConnection, name: str) -> None:
    if not cluster.nodes():
        raise RolloutTimeout(
            f"{name} has nowhere to run: call add_worker() first, or pass wait=False"
        )


def get_service(
    daemons: Daemons, service: str | ServiceChange | Applied, *, wait: bool
) -> ServiceView:
    """Return a service. With `wait`, first wait until its rollout is done."""
    name = service if isinstance(service, str) else service.name
    with connection_over(daemons.api()) as cluster:
        view = cluster.services.get(name)
        if wait and view.pending:
            _check_workers(cluster, name)
        return cluster.services.wait(service, daemons.timeout) if wait else view


def last_output(api: Api, name: str, lines_max: int) -> str:
    """Return the last lines of a service's output."""
    with connection_over(api) as cluster:
        lines = [  # Include previous replicas: one that was rolled back shows the cause.
            f"{line.replica} | {line.text}"
            for previous in (True, False)
            for line in cluster.services.logs(name, previous=previous, tail=lines_max)
        ]
    return "\n".join(lines[-lines_max:])
