"""The list of certificates: the CA's and the servers', then members', the nearest end first."""

from datetime import UTC, datetime

import pytest

from tests.unit.api.api import running_api
from tests.unit.core_views import node_view
from zlayer_native.api import Scope
from zlayer_native.api.routes import certificates
from zlayer_native.model.certificates import ShownCertificate

PATH = "/api/v1/cluster/certificates"
END = datetime(2030, 1, 1, tzinfo=UTC)
DAY_MS = 86_400_000


async def shown() -> list[ShownCertificate]:
    return [
        ShownCertificate(kind="ca", server_id=None, name="ab", not_after=END),
        ShownCertificate(kind="server", server_id=1, name="s1", not_after=END),
        ShownCertificate(kind="server", server_id=2, name="s2", error="it is off"),
        ShownCertificate(kind="http", server_id=1, name="s1", not_after=END),
    ]


async def test_each_certificate_lists_who_renews_it_and_when() -> None:
    async with running_api(certificates=shown) as api:
        api.core.node_views[7] = node_view(7, "w7", certificate_not_after_ms=2 * DAY_MS)
        items = (await api.get(PATH, Scope.READ))["items"]
    end_ms = int(END.timestamp() * 1000)
    assert [(each["kind"], each["renewed_by"], each["renewed_ms"]) for each in items] == [
        ("ca", "ca_rotate", None),
        ("server", "itself", end_ms - 15 * DAY_MS),
        ("server", "itself", None),
        ("http", "operator", None),
        ("node", "itself", 2 * DAY_MS - DAY_MS // 2),
    ]
    assert [each["not_after_ms"] for each in items[:3]] == [end_ms, end_ms, None]
    assert items[2]["error"] == "it is off"


@pytest.mark.parametrize(("limit", "ids", "left_out"), [(2, [8, 7], 1), (3, [8, 7, 6], 0)])
async def test_the_nearest_end_comes_first(limit: int, ids: list[int], left_out: int) -> None:
    async with running_api() as api:
        for node_id, end_ms in ((6, 900), (7, 500), (8, 100), (9, None)):
            api.core.node_views[node_id] = node_view(
                node_id, f"w{node_id}", certificate_not_after_ms=end_ms
            )
        api.core.node_views[5] = node_view(5, "w5", "Left", certificate_not_after_ms=1)
        answer = await api.get(PATH, limit=limit)
    assert [each["id"] for each in answer["items"]] == ids
    assert answer["left_out"] == left_out


async def test_the_leader_tells_when_the_first_nodes_certificate_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    metric = "zlayer_certificate_node_expires_seconds"
    async with running_api() as api:
        assert metric not in (await api.call("GET", "/metrics")).text
        monkeypatch.setattr(certificates, "_SCAN_SECS", 0)
        for node_id, end_ms in ((7, 500_000), (8, 400_000)):
            api.core.node_views[node_id] = node_view(node_id, "w", certificate_not_after_ms=end_ms)
        assert f"\n{metric} 400.0\n" in (await api.call("GET", "/metrics")).text
        assert api.core.queries[-1]["states"] == ["Ready", "Draining"]
        api.core.status_view["leader"] = 2
        assert metric not in (await api.call("GET", "/metrics")).text
