"""Handlers of `/api/v1/cluster/ca`: the CA that signs certificates, and its rotation."""

import asyncio
from typing import Annotated, TypedDict

from cryptography.hazmat.primitives import hashes
from starlette.requests import Request

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json, pick_fields
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.protocol import Authority
from zlayer_native.model.generated.commands import CaStage, StartCaRotation

#: Maximum number of node ids in a response. The total count is always included.
_NODES_SHOWN = 100


class Spread(parsing.Body):
    """How quickly members renew their certificates."""

    #: Seconds within which members renew their certificates, each at a random time.
    spread_secs: Annotated[int, fields.Whole(0, 12 * 3600)] = 600


class Advance(parsing.Body):
    """The rotation stage to end."""

    #: The stage that the caller last saw. If the rotation has advanced since, nothing changes.
    stage: Annotated[CaStage, fields.Expected("trust or sign")]


class CaCertificate(TypedDict):
    """A CA that this server trusts."""

    #: SHA-256, hex.
    fingerprint: str
    #: Expiry time, in Unix milliseconds.
    not_after_ms: int
    #: Whether it signs certificates.
    signs: bool


class RotationMissing(TypedDict):
    """The servers, nodes and tokens that the rotation is waiting for."""

    servers: list[int]
    #: Ids of the first 100 workers and clients.
    nodes: list[int]
    node_count: int
    #: Ids of still usable tokens that reference only the old CA.
    tokens: list[str]


class RotationAnswer(TypedDict):
    """A CA rotation in progress."""

    #: `trust`: all members are told to trust the new CA; `sign`: the new CA signs certificates.
    stage: CaStage
    started_ms: int
    missing: RotationMissing


class CaAnswer(TypedDict):
    """The CAs that this server trusts, and any rotation in progress."""

    certificates: list[CaCertificate]
    rotation: RotationAnswer | None


class Ca(Handlers):
    """Handlers of the CA."""

    async def show(self, request: Request, query: Consistency) -> Json[CaAnswer]:
        """Get the trusted CAs, and what a rotation in progress is waiting for."""
        headers = await wait_until_fresh(query, self._core)
        return Json(self._describe(self._authority()), headers)

    async def rotate(self, request: Request, body: Spread) -> Json[CaAnswer]:
        """Start a CA rotation. It advances automatically; no member has to enrol again.

        First all members are told to trust the new CA, then the new CA starts signing, and finally
        the old CA is retired.
        """
        authority = self._authority()
        ca = await asyncio.to_thread(authority.make_next_ca)
        command: StartCaRotation = {
            "type": "start_ca_rotation",
            "previous": ca.previous,
            "next": ca.next,
            "sealed_key": ca.sealed_key,
            "spread_ms": body.spread_secs * 1000,
        }
        await self._propose(request, command)
        return Json(self._describe(authority))

    async def advance(self, request: Request, body: Advance) -> Json[CaAnswer]:
        """Advance the rotation without the missing nodes and tokens; those nodes must re-enrol."""
        authority = self._authority()
        await self._propose(request, {"type": "advance_ca_rotation", "stage": body.stage})
        return Json(self._describe(authority))

    async def cancel(self, request: Request) -> Json[CaAnswer]:
        """Cancel the rotation and keep the current CA, if the new CA has not signed anything."""
        authority = self._authority()
        await self._propose(request, {"type": "cancel_ca_rotation"})
        return Json(self._describe(authority))

    def _authority(self) -> Authority:
        if self._options.authority is None:
            raise Problem(
                409,
                "no_workers",
                "the CA can be rotated only in mode worker-tier",
                "restore a backup as a new cluster, which has a new CA: `zlayerd raft snapshot"
                " restore`, with --keys if it has secrets",
            )
        return self._options.authority

    def _describe(self, authority: Authority) -> CaAnswer:
        certificates: list[CaCertificate] = [
            {
                "fingerprint": certificate.fingerprint(hashes.SHA256()).hex(),
                "not_after_ms": int(certificate.not_valid_after_utc.timestamp() * 1000),
                "signs": number == 0,
            }
            for number, certificate in enumerate(authority.certificates)
        ]
        return {"certificates": certificates, "rotation": self._rotation()}

    def _rotation(self) -> RotationAnswer | None:
        if (rotation := self._core.ca()["rotation"]) is None:
            return None
        waiting = self._core.ca_waiting()
        missing: RotationMissing = {
            "servers": waiting["servers"],
            "nodes": waiting["nodes"][:_NODES_SHOWN],
            "node_count": len(waiting["nodes"]),
            "tokens": waiting["tokens"],
        }
        return pick_fields(RotationAnswer, {**rotation, "missing": missing})
