"""Looks up the published ports of listed services in this server's local state."""

from collections.abc import Iterable, Mapping
from typing import Any, NotRequired, TypedDict

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.model.workload.network import published_from_spec


class WithPublished(TypedDict):
    """A response that lists services."""

    #: By name, the `publish` of each listed service that has one; left out if none has.
    published: NotRequired[dict[str, list[str]]]


def published_ports(core: Server, services: Iterable[Mapping[str, Any]]) -> WithPublished:
    """Return the field `published` for these services, which need `name` and `version`."""
    published = {}
    for service in services:
        document = service["version"] and core.service_spec(service["name"], service["version"])
        if not document or document.find(b'"publish"') < 0:
            continue  # Most services publish nothing, so their specs are not parsed.
        spec = parse(document)
        if ports := published_from_spec(spec):
            published[service["name"]] = ports
    return {"published": published} if published else {}
