"""The last lines of `apply --wait`: where a service can be reached."""

import contextlib
import re

from zlayer_native.cli import output
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
lazy from zlayer_native.client.generated.documents import Service, ServiceShown


def show_address(api: Api, service: ServiceShown) -> None:
    """Print the URL of a web service; for another one with ports, the command that lists them."""
    name = service["name"]
    spec = service["spec"]
    if not service["wanted"]:
        return
    if route := spec.get("route"):
        host = route["host"] if isinstance(route["host"], str) else route["host"][0]
        output.note(f"{name}: http://{host}{route['path']} (through the ingress)")
        return
    ports = [*spec.get("ports", ())]
    if not ports or spec.get("network"):
        return
    if web_port := _web_port(spec):
        scheme, port = web_port
        with contextlib.suppress(ZLayerError):  # The update has succeeded regardless.
            if endpoints := api.discovery_endpoints(name, port=port)["items"]:
                more = f" (one of {len(endpoints)} replicas)" if endpoints[1:] else ""
                output.note(f"{name}: {checked_url(scheme, endpoints[0]['endpoint'], spec)}{more}")
                return
    port = f" --port {'http' if 'http' in ports else ports[0]}" if ports[1:] else ""
    output.note(f"`zlayerd service endpoints {name}{port}` shows where it listens")


def checked_url(scheme: str, endpoint: str, spec: Service) -> str:
    """Return an endpoint's URL with the host name that the probe sent, as a site may refuse others.

    If that name does not lead to the endpoint, a remark after the URL says what was checked.
    """
    health = spec.get("health") or {}
    if not (health.get("http") or health.get("https")):
        return f"{scheme}://{endpoint}/"
    address, _, port = endpoint.rpartition(":")
    # A program that listens on all addresses is probed on loopback, under the name localhost.
    listening = address if "REPLICA_ADDRESS" in str(spec) else "127.0.0.1"
    probed = health.get("address") or listening
    default = "localhost" if re.fullmatch(r"127\.[0-9.]+|\[?::1\]?", probed) else probed
    headers = {name.lower(): value for name, value in health.get("headers", {}).items()}
    host = re.sub(r":[0-9]+$", "", headers.get("host", default))
    if host == address or (host == "localhost" and address in ("127.0.0.1", "[::1]")):
        return f"{scheme}://{host}:{port}/"
    return f"{scheme}://{endpoint}/ (checked only with the host name {host})"


def _web_port(spec: Service) -> tuple[str, str | None] | None:
    """Return the scheme and the name of the port that serves HTTP, if the service has one."""
    health = spec.get("health") or {}
    probed = [(scheme, health["port"]) for scheme in ("http", "https") if health.get(scheme)]
    named = [(scheme, scheme) for scheme in ("http", "https") if scheme in spec["ports"]]
    # A probe knows the protocol of its port, but may use a port that is only for monitoring.
    probed_and_named = [item for item in probed if item[1] in ("http", "https")]
    return next(iter(probed_and_named + named + probed), None)
