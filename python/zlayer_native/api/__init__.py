"""The HTTP API: bearer tokens, JSON, events as a resumable stream, Prometheus metrics.

The package's names are imported on first use, because `Cluster` needs `operations` without
Starlette. `protocol` has the interfaces to the rest of the server.
"""

lazy from zlayer_native._bridge.server import Server as Core
lazy from zlayer_native.api.protocol import ApiOptions, TokenIssuer
lazy from zlayer_native.api.routes.app import create_app
lazy from zlayer_native.api.security.auth import ApiTokens, Scope, TokenFile, new_secret
lazy from zlayer_native.api.security.caller import Callers

__all__ = [
    "ApiOptions",
    "ApiTokens",
    "Callers",
    "Core",
    "Scope",
    "TokenFile",
    "TokenIssuer",
    "create_app",
    "new_secret",
]
