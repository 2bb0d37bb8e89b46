"""`zlayerd cert ls` says when certificates end, who renews them, and which could not be seen."""

import time
from typing import Any

from tests.unit.cli.running import Zlayerd
from tests.unit.cli.scripted import said, scripted

HOUR_MS = 3_600_000


def view(kind: str, renewed_by: str, hours: float | None = 48, **fields: Any) -> dict[str, Any]:
    """A certificate that ends in some hours, and is due for renewal 24 hours before."""
    end_ms = None if hours is None else int(time.time() * 1000 + hours * HOUR_MS) + 60_000
    renewed_ms = end_ms - 24 * HOUR_MS if end_ms and renewed_by == "itself" else None
    return {
        "kind": kind, "id": 7, "name": kind, "not_after_ms": end_ms, "renewed_by": renewed_by,
        "renewed_ms": renewed_ms, "error": "", **fields,
    }  # fmt: skip


def test_each_kind_of_certificate_is_listed_with_its_renewal(alone: Zlayerd) -> None:
    alone.monkeypatch.setenv("ZLAYER_TOKEN", "zlat_secret-of-this-test")
    items = [
        view("ca", "ca_rotate", id=None, name="ab" * 32),
        view("http", "operator"),
        view("server", "itself", None, error="it is off"),
        view("node", "itself"),
        view("client", "itself", 2),
    ]
    answer = said({"items": items, "left_out": 3})
    with scripted([answer, answer]) as server:
        addr = f"http://127.0.0.1:{server.port}"
        done = alone("cert", "ls", "--limit", 2, "--addr", addr)
        ids = alone("cert", "ls", "-o", "name", "--addr", addr).out.split()
    assert server.targets[0] == "/api/v1/cluster/certificates?limit=2"
    assert [row[2:] for row in done.rows[1:]] == [
        ["ab" * 8, "in 2d", "`zlayerd ca rotate`"],
        ["http", "in 2d", "you: replace its file"],
        ["server", "it is off", "itself"],
        ["node", "in 2d", "itself, in 1d"],
        ["client", "in 2h", "itself, due 21h59m ago"],
    ]
    assert "3 more certificates of nodes and clients expire later" in done.err
    assert ids == ["ab" * 32, "http", "server", "node", "client"]
