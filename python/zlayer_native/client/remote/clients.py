"""The clients of a cluster: programs that have enrolled, but are not nodes."""

from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native._public import public
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import Directory, list_clients
from zlayer_native.client.remote.group import Group, from_document


@public
@dataclass(frozen=True)
class ClientInfo:
    """A program that has enrolled as a `Client`. Times are Unix milliseconds.

    Attributes:
        id: its id.
        name: its name.
        enrolled_ms: when it enrolled.
        grants: its permissions.
        certificate_not_after_ms: when its certificate expires; None if that is not known.
    """

    id: int
    name: str
    enrolled_ms: int
    grants: tuple[str, ...]
    certificate_not_after_ms: int | None


@public
class ClusterClients(Group):
    """The clients of a cluster, as in `zlayerd client`."""

    async def list(self) -> Sequence[ClientInfo]:
        """Return the clients, sorted by id."""
        page = await self._read_latest(lambda api, fresh: list_clients(api, fresh=fresh))
        return [from_document(ClientInfo, item) for item in page["items"]]

    async def remove(self, client: int | str) -> None:
        """Remove a client, given by its id or its unique name. Its certificate stops working.

        Raises:
            NodeNotFound: there is no such client.
        """
        identity = await self._request(lambda api: Directory(api, fresh=True).client(str(client)))
        await self._request(Api.nodes_remove, identity["id"])
