"""`/api/v1/volumes` while the leader does not say what the disks have."""

from unittest.mock import AsyncMock

import pytest

from tests.unit.api.api import Api
from zlayer_native import errors


@pytest.mark.parametrize("error", [errors.NoLeader("no leader"), errors.Overloaded("too busy")])
async def test_an_error_of_the_leader_is_not_shown_as_an_empty_list(
    api: Api, monkeypatch: pytest.MonkeyPatch, error: errors.ZLayerError
) -> None:
    monkeypatch.setattr(api.core, "volumes", lambda: b'{"items": []}', raising=False)
    monkeypatch.setattr(api.core, "read_barrier", AsyncMock())
    monkeypatch.setattr(api.core, "admin_request", AsyncMock(side_effect=error))
    answer = await api.call("GET", "/api/v1/volumes")
    assert answer.is_error
    assert str(error) in answer.text
