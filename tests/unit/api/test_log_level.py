"""`PUT /api/v1/log-level`: who may change the level, and to what."""

import pytest

from tests.unit.api.api import problem, running_api
from zlayer_native.api import Scope
from zlayer_native.system.log_level import LogLevel

PATH = "/api/v1/log-level"


async def test_an_admin_changes_the_level() -> None:
    levels: list[str] = []
    async with running_api(set_log_level=levels.append) as api:
        for scope in (Scope.READ, Scope.OPERATE):
            response = await api.call("PUT", PATH, scope, json={"level": "debug"})
            assert problem(response, 403) == "not_allowed"
        assert levels == []
        text = "info,zlayer_raft=debug"
        response = await api.call("PUT", PATH, json={"level": text})
        assert response.json() == {"level": text}
        assert levels == [text]


@pytest.mark.parametrize("level", [None, 1, "", "loud", "info,zlayer_raft=loud", "a" * 3000])
async def test_an_invalid_log_level_is_rejected(level: object) -> None:
    async with running_api(set_log_level=LogLevel.parse) as api:
        response = await api.call("PUT", PATH, json={"level": level})
        assert problem(response, 400) == "invalid_request"
        assert response.json()["detail"].startswith("level: ")
