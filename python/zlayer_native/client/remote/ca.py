"""The CA of a cluster, and the certificates that it has signed."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native._public import public
from zlayer_native.client.following.waits import Late, first, polled
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.group import Group, from_document, whole_seconds
from zlayer_native.errors import ApiError, Refused
from zlayer_native.model.scalars.arguments import Duration, optional_seconds
lazy from zlayer_native.client.generated.documents import CaAnswer, Spread

#: Seconds between two reads of a rotation. The servers check it as often.
_POLL_SECS = 1.0


@public
@dataclass(frozen=True)
class CaStatus:
    """The CAs that a cluster trusts, and what a rotation is waiting for.

    Attributes:
        signing: SHA-256 fingerprint of the CA that signs certificates.
        trusted: fingerprints of all trusted CAs; two during a rotation.
        stage: `trust` or `sign` during a rotation; otherwise None.
        waiting_servers: ids of the servers that the rotation waits for.
        waiting_nodes: number of the nodes that it waits for.
        waiting_tokens: ids of the join tokens that it waits for.
    """

    signing: str
    trusted: tuple[str, ...]
    stage: str | None = None
    waiting_servers: tuple[int, ...] = ()
    waiting_nodes: int = 0
    waiting_tokens: tuple[str, ...] = ()


@public
@dataclass(frozen=True)
class Certificate:
    """A certificate of the cluster. Times are Unix milliseconds.

    Attributes:
        kind: `ca`, `server`, `join`, `http`, `node` or `client`.
        id: id of its server, node or client; None for a CA.
        name: the name of its holder, or the fingerprint of a CA.
        not_after_ms: when it expires; None if its server did not answer.
        renewed_by: `itself`, `ca_rotate` or `operator`.
        renewed_ms: when it renews itself; None if it does not.
        error: why its server did not answer; otherwise empty.
    """

    kind: str
    id: int | None
    name: str
    not_after_ms: int | None
    renewed_by: str
    renewed_ms: int | None
    error: str


@public
class ClusterCa(Group):
    """The CA of a cluster, as in `zlayerd ca` and `cert`. A change needs the scope `admin`."""

    async def status(self) -> CaStatus:
        """Return the trusted CAs, and what a rotation is waiting for."""
        # On a lagging server, a rotation that has just started looks finished.
        return _status(await self._request(Api.ca_show, consistency="linearizable"))

    async def rotate(self, *, spread: Duration = "10m") -> CaStatus:
        """Start replacing the CA.

        First all members learn to trust the new CA, and then it starts signing. In both stages,
        each worker renews its certificate at a random time within `spread`.
        """
        wanted: Spread = {"spread_secs": whole_seconds(spread, "spread")}
        return _status(await self._request(Api.ca_rotate, wanted))

    async def wait(self, timeout: Duration | None = None) -> CaStatus:
        """Wait until no rotation is under way. If one was cancelled, `signing` is the old CA.

        Raises:
            ApiError: with the code `timeout`, the rotation continues.
        """
        timeout = optional_seconds(timeout, "timeout")
        states = polled(self._backend, timeout, lambda _: self.status(), _pause)
        try:
            return await first(states, lambda item: not (item.stage or item.trusted[1:]))
        except Late:
            message = f"the CA was not replaced within {timeout:g} s; the rotation continues"
            raise ApiError(message, code="timeout") from None

    async def advance(self) -> CaStatus:
        """Continue a rotation without the nodes and join tokens that it is waiting for.

        Those nodes must enrol again, and those tokens stop working.

        Raises:
            Refused: no rotation is under way.
        """
        if (
            rotation := (await self._request(Api.ca_show, consistency="linearizable"))["rotation"]
        ) is None:
            raise Refused("no rotation of the CA is under way", code="no_rotation")
        return _status(await self._request(Api.ca_advance, {"stage": rotation["stage"]}))

    async def cancel(self) -> CaStatus:
        """Cancel a rotation. That is possible only until the new CA has signed a certificate."""
        return _status(await self._request(Api.ca_cancel))

    async def certificates(self, limit: int = 20) -> Sequence[Certificate]:
        """Return the CA's and servers' certificates, and the `limit` others that expire first."""
        page = await self._request(Api.certificates_index, limit=limit)
        return [from_document(Certificate, item) for item in page["items"]]


async def _pause(_: object) -> None:
    await asyncio.sleep(_POLL_SECS)


def _status(response: CaAnswer) -> CaStatus:
    trusted = tuple(certificate["fingerprint"] for certificate in response["certificates"])
    signing = next(
        certificate["fingerprint"]
        for certificate in response["certificates"]
        if certificate["signs"]
    )
    if (rotation := response["rotation"]) is None:
        return CaStatus(signing, trusted)
    missing = rotation["missing"]
    servers, tokens = tuple(missing["servers"]), tuple(missing["tokens"])
    return CaStatus(signing, trusted, rotation["stage"], servers, missing["node_count"], tokens)
