"""The HTTP API: bearer tokens, JSON, events as a resumable stream, Prometheus metrics.

The package's names are imported on first use, because `Cluster` needs `operations` without
Starlette. `protocol` has the interfaces to the rest of the server.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native._bridge.server import Server as Core  # noqa: F401
    from zlayer_native.api.protocol import ApiOptions as ApiOptions
    from zlayer_native.api.protocol import TokenIssuer as TokenIssuer
    from zlayer_native.api.routes.app import create_app as create_app
    from zlayer_native.api.security.auth import ApiTokens as ApiTokens
    from zlayer_native.api.security.auth import Scope as Scope
    from zlayer_native.api.security.auth import TokenFile as TokenFile
    from zlayer_native.api.security.auth import new_secret as new_secret
    from zlayer_native.api.security.caller import Callers as Callers

export_lazily(globals())
