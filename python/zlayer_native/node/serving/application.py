"""Builds the ASGI application of the HTTP API for a running server."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from starlette.applications import Starlette

from zlayer_native.api import ApiOptions, Callers, create_app
from zlayer_native.api.security.auth import ApiToken, Authenticator
from zlayer_native.node.config import Config, WorkerTierServer
from zlayer_native.node.config.announced import worker_addresses
from zlayer_native.node.serving.certificates import shown_certificates
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.peer_notes import listed_servers, peer_notes
from zlayer_native.node.serving.running_server import RunningServer
lazy from zlayer_native.node.serving.served_api import ServedApi


def create_application(
    config: Config,
    server: RunningServer,
    host: Host,
    served: ServedApi | None,
    *,
    program: Authenticator,
    scratch: Path,
    stopping: asyncio.Event,
    backup_metrics: Callable[[], Mapping[str, float]],
) -> Starlette:
    """Return the application.

    Args:
        config: the server's configuration.
        server: the server.
        host: its process.
        served: the API's ports; None if only the program that embeds the server sends requests.
        program: authenticates that program, and the folder's guests.
        scratch: folder for temporary files.
        stopping: is set when the server stops.
        backup_metrics: returns the gauges of the scheduled backups.
    """
    core, authority, cluster = server.core, server.authority, config.cluster
    listed = listed_servers(cluster)
    options = ApiOptions(
        scratch=scratch,
        is_ready=lambda: not stopping.is_set() and core.has_leader(),
        stopping=stopping,
        secret_key=authority.secret_key,
        certificates=lambda: shown_certificates(server, None),
        peer_notes=lambda members: peer_notes(members, listed),
        mode=server.mode,
        node_id=server.node_id,
        set_log_level=host.set_log_level,
        metrics=lambda: {
            **server.extra_metrics(),
            **server.certificates.metrics(),
            **backup_metrics(),
            "log_lines_dropped_total": host.log_lines_dropped(),
        },
    )
    if isinstance(cluster, WorkerTierServer):
        join_address, *fallbacks = worker_addresses(cluster, core.address)
        options = replace(
            options,
            join_address=join_address,
            join_fallbacks=fallbacks,
            token_max_ttl=cluster.token_max_ttl,
            authority=authority,
        )
    authenticators = [program]
    if served is not None:
        options = _with_ports(options, config, server, served)
        authenticators.append(Callers(served.tokens, core, server.node_id))
    return create_app(core, _AnyOf(authenticators), authority.token_signer, options)


def _with_ports(
    options: ApiOptions, config: Config, server: RunningServer, served: ServedApi
) -> ApiOptions:
    """Add the options that only an API on the network has."""
    ports, http = served.ports, served.http
    is_issued = not config.http.cert_file
    return replace(
        options,
        hosts=ports.placement.hosts(config),
        remote_urls=lambda: ports.remote_urls(server),
        https_ca=lambda: server.authority.ca_pem if is_issued else "",
        is_tls=not is_issued,
        certificates=lambda: shown_certificates(
            server, http.certificate_not_after, is_http_issued=is_issued
        ),
        peer_notes=lambda members: options.peer_notes(members) + ports.notes(),
        metrics=lambda: {**options.metrics(), **http.metrics()},
    )


class _AnyOf:
    """Accepts the secrets that one of several authenticators accepts."""

    def __init__(self, authenticators: list[Authenticator]) -> None:
        self._authenticators = authenticators

    def authenticate(self, secret: str) -> ApiToken | None:
        tokens = (authenticator.authenticate(secret) for authenticator in self._authenticators)
        return next(filter(None, tokens), None)
