"""Endpoints of services: where requests may be sent. The core decides which replicas qualify."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass, field

from zlayer_native._public import public
from zlayer_native.errors import FeatureLevelTooLow, InvalidRequest, NoLeader, ServiceNotFound
from zlayer_native.library.discovery.service_watch import ServiceState, follow_services
from zlayer_native.model.generated.services import ServicesNews

#: Seconds to wait for the list of services. A new leader first waits 10 s for the workers' reports,
#: and longer in a large cluster.
_READ_SECS = 15.0


@public
@dataclass(frozen=True)
class Endpoint:
    """One port of a replica that can receive requests. `str()` gives `host:port`.

    Attributes:
        address: IP address of its node; with `network`, its private one.
        port: number of the port.
        replica: service and slot, such as `web.3`.
        version: version of the service that it runs.
        node: name of its node.
        node_id: id of its node.
        stale: the server could not catch up with the leader in time, and last knew of this
            endpoint. Comparisons ignore it.
    """

    address: str
    port: int
    replica: str
    version: int
    node: str
    node_id: int
    stale: bool = field(default=False, compare=False, repr=False)

    def __str__(self) -> str:
        host = f"[{self.address}]" if ":" in self.address else self.address
        return f"{host}:{self.port}"


def endpoints_of(service: ServiceState, port: str | None) -> tuple[Endpoint, ...]:
    """Return the endpoints at the port with this name, in order of slot."""
    return tuple(
        Endpoint(
            replica.address,
            replica.ports[port],
            replica.name,
            replica.version,
            replica.node,
            replica.node_id,
            service.stale,
        )
        for replica in service.replicas
        if replica.is_endpoint and port is not None and port in replica.ports
    )


def chosen_port(service: ServiceState, port: str | None) -> str | None:
    """Return `port`, or by default the service's only port; None if no port is known.

    Raises:
        InvalidRequest: the replicas have no such port, or have several and none was named.
    """
    if not service.replicas:
        return port
    names = sorted({name for replica in service.replicas for name in replica.ports})
    if port in names or (port is None and len(names) == 1):
        return port or names[0]
    if not names:
        raise InvalidRequest(f"{service.name} has no ports: declare one under `ports`")
    problem = "several ports" if port is None else f"no port {port}"
    raise InvalidRequest(f"{service.name} has {problem}: choose one of {', '.join(names)}")


async def read_services(
    parts: AsyncGenerator[ServicesNews], timeout: float | None = None
) -> list[ServiceState]:
    """Read the initial listing of services from a watch, then close the watch.

    If the listing is stale and has no endpoints, wait for the server to catch up.

    Raises:
        NoLeader: no leader sent the services in time.
    """
    services: dict[str, ServiceState] = {}

    async def listing() -> AsyncIterator[ServicesNews]:
        async for part in parts:
            yield part
            is_usable = not part.get("stale") or any(map(_has_endpoints, services.values()))
            if is_usable and not part["more"]:
                return

    limit = timeout or _READ_SECS
    try:
        async with contextlib.aclosing(parts), asyncio.timeout(limit):
            async for service in follow_services(listing()):
                services[service.name] = service
    except TimeoutError:
        raise NoLeader(f"the leader did not list the services within {limit:g} s") from None
    return [service for _, service in sorted(services.items()) if service.phase != "removed"]


def _has_endpoints(service: ServiceState) -> bool:
    return any(replica.is_endpoint for replica in service.replicas)


async def read_service(
    parts: AsyncGenerator[ServicesNews], name: str, timeout: float | None = None
) -> ServiceState:
    """Return the single service of a watch; raises as `read_services`.

    Raises:
        ServiceNotFound: the service does not exist.
        FeatureLevelTooLow: its nodes have no addresses.
    """
    services = await read_services(parts, timeout)
    if not services:
        raise ServiceNotFound(f"there is no service {name}")
    if services[0].healthy and not any(replica.address for replica in services[0].replicas):
        raise FeatureLevelTooLow(
            "endpoints need feature level 4: upgrade all servers, and see"
            " `zlayerd raft feature-level show`"
        )
    return services[0]


async def read_endpoints(
    parts: AsyncGenerator[ServicesNews], name: str, port: str | None, timeout: float | None = None
) -> tuple[Endpoint, ...]:
    """Return a service's endpoints; raises as `read_service` and `chosen_port`."""
    service = await read_service(parts, name, timeout)
    return endpoints_of(service, chosen_port(service, port))


async def follow_endpoints(
    parts: AsyncGenerator[ServicesNews], port: str | None
) -> AsyncGenerator[tuple[Endpoint, ...]]:
    """Yield the endpoints of a watched service, and again whenever they change.

    The port is chosen once, from the first replicas, so a version with other ports does not end the
    watch.

    Stale endpoints are yielded again once they are current, and a stale empty list is skipped.

    Raises:
        InvalidRequest: as `chosen_port`.
    """
    previous, is_settled = None, False
    async with contextlib.aclosing(parts):
        async for service in follow_services(parts):
            if service.replicas and not is_settled:
                port, is_settled = chosen_port(service, port), True
            now = endpoints_of(service, port)
            if (now, service.stale) != previous and (now or not service.stale):
                previous = now, service.stale
                yield now
