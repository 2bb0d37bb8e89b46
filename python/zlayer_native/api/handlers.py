"""The base class of route handlers."""

from starlette.requests import Request

from zlayer_native._bridge.server import Server
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.security import actor
from zlayer_native.model.generated.commands import Command


class Handlers:
    """Handlers that need the running core and this server's options."""

    def __init__(self, core: Server, options: ApiOptions) -> None:
        self._core = core
        self._options = options

    async def _propose(self, request: Request, command: Command) -> None:
        """Propose a command on behalf of the caller."""
        await self._core.propose(actor.by_caller(request, command))
