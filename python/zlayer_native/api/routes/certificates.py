"""Handler of `/api/v1/cluster/certificates`: which certificates end when, and who renews them."""

from __future__ import annotations

import asyncio
import heapq
import math
import time
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from typing import Literal, TypeAlias, TypedDict

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.generated.views import ClientView, Node, NodeState
from zlayer_native._bridge.server import Server
from zlayer_native.api.answers import Json
from zlayer_native.api.parsing import PAGE_MAX, Page
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.cluster.certificates import ShownCertificate
from zlayer_native.identity import profiles

RenewedBy: TypeAlias = Literal["itself", "ca_rotate", "operator"]

#: Seconds between two looks at all nodes for the metrics. Chosen: certificates live for a day.
_LOOK_SECS = 300.0


class CertificateView(TypedDict):
    """A certificate, and when it is renewed."""

    #: `ca`, `node`, `client`, or one of a server's certificates: `server` (shown to workers and
    #: servers), `join` (enrolment) or `http` (API).
    kind: Literal["ca", "server", "join", "http", "node", "client"]
    #: Id of the server, node or client; null for a CA.
    id: int | None
    #: Name of the server, node or client; for a CA, its fingerprint.
    name: str
    #: Expiry time, in Unix milliseconds; null if the server did not present the certificate.
    not_after_ms: int | None
    #: `itself`: its owner renews it automatically; `ca_rotate`: `zlayerd ca rotate` replaces it;
    #: `operator`: an operator must replace the file.
    renewed_by: RenewedBy
    #: Approximate time of the automatic renewal, if any, in Unix milliseconds.
    renewed_ms: int | None
    #: Why the expiry time is unknown.
    error: str


class CertificatesAnswer(TypedDict):
    """CA and server certificates, then node and client certificates, earliest expiry first."""

    items: list[CertificateView]
    #: Number of node and client certificates omitted; they expire later than those listed.
    left_out: int


class Certificates:
    """Handler of the list of certificates."""

    def __init__(self, core: Server, options: ApiOptions) -> None:
        self._core = core
        self._options = options

    async def index(self, request: Request, query: Page) -> Json[CertificatesAnswer]:
        """List the certificates of the CA, of all servers, and of up to `limit` other members.

        Each server is queried for the certificate it presents. For nodes and clients, the
        certificates that expire first are listed.
        """
        shown = await self._options.certificates()
        members = [*await self._nodes(), *await self._clients()]
        first = heapq.nsmallest(query.limit, members, key=lambda each: each["not_after_ms"] or 0)
        items = [*map(self._of_server, shown), *first]
        return Json({"items": items, "left_out": len(members) - len(first)})

    def _of_server(self, shown: ShownCertificate) -> CertificateView:
        end = shown.not_after
        renewed_by: RenewedBy = "operator"
        if shown.kind in ("server", "join") or shown.is_issued:
            renewed_by = "itself"
        elif shown.kind == "ca" and self._options.authority is not None:
            renewed_by = "ca_rotate"
        return {
            "kind": shown.kind,
            "id": shown.server_id,
            "name": shown.name,
            "not_after_ms": None if end is None else _ms(end),
            "renewed_by": renewed_by,
            "renewed_ms": _ms(end - profiles.SERVER_LIFE / 2)
            if end and renewed_by == "itself"
            else None,
            "error": shown.error,
        }

    async def _nodes(self) -> list[CertificateView]:
        found: list[CertificateView] = []
        async for page in _pages(self._core, []):
            found += [
                view for node in page if node["state"] != "Left" and (view := _view("node", node))
            ]
        return found

    async def _clients(self) -> list[CertificateView]:
        found: list[CertificateView] = []
        after = 0
        while True:
            page = parse(self._core.clients(after, PAGE_MAX))["items"]
            found += [view for client in page if (view := _view("client", client))]
            if len(page) < PAGE_MAX:
                return found
            after = page[-1]["id"]
            await asyncio.sleep(0)


class NodeCertificates:
    """The end of the first certificate among the nodes that are there, for the metrics."""

    def __init__(self, core: Server) -> None:
        self._core = core
        self._first_ms: int | None = None
        self._looked = -math.inf

    async def first_end(self) -> float | None:
        """Return it in Unix seconds, as it was some minutes ago at most; None without nodes."""
        if time.monotonic() > self._looked + _LOOK_SECS:
            self._looked = time.monotonic()
            ends: list[int] = []
            async for page in _pages(self._core, ["Ready", "Draining"]):
                ends += [end for node in page if (end := node["certificate_not_after_ms"])]
            self._first_ms = min(ends, default=None)
        return None if self._first_ms is None else self._first_ms / 1000


async def _pages(core: Server, states: list[NodeState]) -> AsyncIterator[list[Node]]:
    """Go through the nodes in these states, or in all; others have their turn between pages."""
    after = 0
    while True:
        page = parse(core.nodes({"after_id": after, "limit": PAGE_MAX, "states": states}))["items"]
        yield page
        if len(page) < PAGE_MAX:
            return
        after = page[-1]["id"]
        await asyncio.sleep(0)  # Reading a page takes milliseconds.


def _view(kind: Literal["node", "client"], member: Node | ClientView) -> CertificateView | None:
    """Return the view of a member's certificate; None where it never had one."""
    end_ms = member["certificate_not_after_ms"]
    if end_ms is None:
        return None
    return {
        "kind": kind,
        "id": member["id"],
        "name": member["name"],
        "not_after_ms": end_ms,
        "renewed_by": "itself",
        "renewed_ms": end_ms - profiles.WORKER_LIFE // timedelta(milliseconds=1) // 2,
        "error": "",
    }


def _ms(end: datetime) -> int:
    return int(end.timestamp() * 1000)
