"""The generated methods of `Api`: the requests that they make, and what they return."""

import re
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

import zlayer_native
from zlayer_native.client.generated.operations import Operations
from zlayer_native.client.http.volumes import HttpVolumes
from zlayer_native.errors import ApiError, InvalidRequest


class Recorder(Operations):
    """Returns the arguments of each request as its response."""

    def get(self, *request: Any) -> Any:
        return {"request": request}

    post = put = delete = get


def test_only_parameters_that_are_set_are_sent() -> None:
    response = Recorder().jobs_show("train", run=None, max_lanes=0, why=False, outputs=True)
    assert response == {"request": ("/api/v1/jobs/train", {"max_lanes": 0, "outputs": "true"})}


@pytest.mark.parametrize(
    ("key", "segment"), [("a/b c?", "a%2Fb%20c%3F"), ("..", "%2E%2E"), ("100%", "100%25")]
)
def test_any_text_is_one_segment_of_the_path(key: str, segment: str) -> None:
    assert Recorder().values_show(key) == {"request": (f"/api/v1/values/{segment}",)}


def test_an_invalid_workload_name_is_not_found_without_a_request() -> None:
    with pytest.raises(ApiError, match="there is no such service") as raised:
        Recorder().services_stop("vision/web")
    assert raised.value.code == "service_not_found"
    assert raised.value.hint == "use web with --project vision"


def test_routes_are_spelled_only_in_the_generated_client() -> None:
    package = Path(zlayer_native.__file__).parent
    spelled = {
        path
        for wing in ("cli", "client")
        for file in (package / wing).rglob("*.py")
        if file.parent.name != "generated"
        for path in re.findall(r'"(/api/v1[^"]*)"', file.read_text())
    }
    assert spelled == {"/api/v1/streams"}  # A WebSocket, which OpenAPI can't describe.


async def test_an_empty_node_does_not_remove_the_volume_itself() -> None:
    backend = AsyncMock()
    with pytest.raises(InvalidRequest, match="node: expected"):
        await HttpVolumes(backend).remove("db.0.data", force=False, node="")
    backend.send.assert_not_called()
