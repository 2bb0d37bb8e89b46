"""Evaluates node selectors, with the local core if it is installed, or else on a server."""

from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.errors import ConfigError, InvalidRequest
from zlayer_native.model import optional_core
from zlayer_native.model.scalars.arguments import checked_text
from zlayer_native.model.views.nodes import Node

_PAGE = 1000


class NodeSelector:
    """A selector of a cluster's nodes.

    Raises:
        ConfigError: it is not valid; without the core, `read` raises that.
    """

    def __init__(self, backend: ClusterBackend, text: str) -> None:
        checked_text(text, "selector")
        core = optional_core.bridge("selector")
        self._local = None if core is None else core.Selector(text)
        self._backend, self._text = backend, text if core is None else str(self._local)

    async def read(self, *, stale: bool) -> tuple[list[Node], int]:
        """Return all nodes that are selected, and the revision of the first page of them."""
        nodes: list[Node] = []
        try:
            page = oldest = await self._backend.nodes(self._text, 0, _PAGE, stale=stale)
        except InvalidRequest as error:
            raise ConfigError(str(error)) from None
        while True:
            nodes += map(Node.of, page["items"])
            if len(page["items"]) < _PAGE:
                return nodes, oldest["revision"]
            page = await self._backend.nodes(self._text, nodes[-1].id, _PAGE, stale=stale)

    async def selects(self, node: Node) -> bool:
        """Whether the selector matches this node."""
        if self._local is not None:
            return bool(self._local.matches(dict(node.labels)))
        if not self._text:
            return True
        page = await self._backend.nodes(self._text, node.id - 1, 1, stale=False)
        return any(item["id"] == node.id for item in page["items"])
