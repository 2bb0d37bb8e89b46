"""Handler of `/api/v1/cluster/certificates`: when certificates expire, and who renews them."""

import asyncio
import heapq
import math
import time
from collections.abc import AsyncIterator, Callable
from datetime import datetime, timedelta
from typing import Literal, TypedDict

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.parsing import PAGE_MAX, Page
from zlayer_native.model.certificates import SERVER_LIFE, WORKER_LIFE, ShownCertificate
from zlayer_native.model.generated.views import ClientView, Node, NodesQuery, NodeState

RenewedBy = Literal["itself", "ca_rotate", "operator"]

#: Seconds between scans of all nodes for the metrics. Certificates are valid for a day.
_SCAN_SECS = 300.0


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


class Certificates(Handlers):
    """Handler of the list of certificates."""

    async def index(self, request: Request, query: Page) -> Json[CertificatesAnswer]:
        """List the certificates of the CA, of all servers, and of up to `limit` other members.

        Each server is queried for the certificate it presents. For nodes and clients, the
        certificates that expire first are listed.
        """
        shown = await self._options.certificates()
        nodes = _node_expiries(self._core, [])
        clients = _member_expiries(
            lambda after: parse(self._core.clients(after, PAGE_MAX))["items"]
        )
        members = [
            _member_certificate_view("node", member, end)
            async for member, end in nodes
            if member["state"] != "Left"
        ]
        members += [
            _member_certificate_view("client", member, end) async for member, end in clients
        ]
        first = heapq.nsmallest(query.limit, members, key=lambda view: view["not_after_ms"] or 0)
        items = [*map(self._server_certificate_view, shown), *first]
        return Json({"items": items, "left_out": len(members) - len(first)})

    def _server_certificate_view(self, shown: ShownCertificate) -> CertificateView:
        end = shown.not_after
        renewed_by: RenewedBy = "operator"
        if shown.kind in ("server", "join") or shown.is_issued:
            renewed_by = "itself"
        elif shown.kind == "ca" and self._options.authority is not None:
            renewed_by = "ca_rotate"
        renewed = end - SERVER_LIFE / 2 if end and renewed_by == "itself" else None
        return {
            "kind": shown.kind,
            "id": shown.server_id,
            "name": shown.name,
            "not_after_ms": _unix_ms(end),
            "renewed_by": renewed_by,
            "renewed_ms": _unix_ms(renewed),
            "error": shown.error,
        }


class NodeCertificates:
    """The earliest certificate expiry among the connected nodes, for the metrics."""

    def __init__(self, core: Server) -> None:
        self._core = core
        self._first_ms: int | None = None
        self._scanned_at = -math.inf

    async def first_end(self) -> float | None:
        """Return the expiry in Unix seconds, cached for some minutes; None without nodes."""
        if time.monotonic() > self._scanned_at + _SCAN_SECS:
            self._scanned_at = time.monotonic()
            ends = [end async for _, end in _node_expiries(self._core, ["Ready", "Draining"])]
            self._first_ms = min(ends, default=None)
        return None if self._first_ms is None else self._first_ms / 1000


def _node_expiries(core: Server, states: list[NodeState]) -> AsyncIterator[tuple[Node, int]]:
    """Yield the nodes in these states, or all nodes, each with its certificate's expiry."""
    wanted: NodesQuery = {"limit": PAGE_MAX, "states": states, "brief": True}
    return _member_expiries(lambda after: parse(core.nodes({**wanted, "after_id": after}))["items"])


async def _member_expiries[Member: (Node, ClientView)](
    read: Callable[[int], list[Member]],
) -> AsyncIterator[tuple[Member, int]]:
    """Yield each member that has a certificate, with its expiry. `read` pages by id."""
    after = 0
    while True:
        page = read(after)
        for member in page:
            if (end_ms := member["certificate_not_after_ms"]) is not None:
                yield member, end_ms
        if len(page) < PAGE_MAX:
            return
        after = page[-1]["id"]
        await asyncio.sleep(0)  # Reading a page takes milliseconds, so yield to other tasks.


def _member_certificate_view[Member: (Node, ClientView)](
    kind: Literal["node", "client"], member: Member, end_ms: int
) -> CertificateView:
    return {
        "kind": kind,
        "id": member["id"],
        "name": member["name"],
        "not_after_ms": end_ms,
        "renewed_by": "itself",
        "renewed_ms": end_ms - WORKER_LIFE // timedelta(milliseconds=1) // 2,
        "error": "",
    }


def _unix_ms(end: datetime | None) -> int | None:
    return None if end is None else int(end.timestamp() * 1000)
