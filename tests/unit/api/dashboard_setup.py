"""Fills a cluster for the tests of the dashboard's routes."""

from tests.unit.api.over_core import Running

BASE = "/api/v1/dashboard"


async def enrol(running: Running, count: int) -> list[int]:
    """Nodes w1, w2, ...; the odd ones are in zone a."""
    jti = await running.core.token(uses=count, labels_allowed=["zone"])
    return [
        await running.core.node(jti, name=f"w{number}", labels={"zone": ("b", "a")[number % 2]})
        for number in range(1, count + 1)
    ]


async def change(running: Running, method: str, path: str, body: object = None) -> None:
    response = await running.client.request(method, path, json=body)
    assert response.status_code in (200, 201), response.text
