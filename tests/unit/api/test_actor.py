"""The actor name that events record for their caller."""

import pytest
from starlette.requests import Request

from zlayer_native.api import Scope
from zlayer_native.api.security import actor
from zlayer_native.api.security.auth import ApiToken


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("alice", "alice"),
        ("zoë of site 3", "zoë of site 3"),
        ("", "?"),
        ("a\x1b[31m\n", "a?[31m?"),
        ("é" * 65, "é" * 64),  # 128 bytes: an event holds no more.
    ],
)
def test_a_token_name_is_a_valid_event_actor(name: str, shown: str) -> None:
    token = ApiToken.of_secret("x", name=name, scope=Scope.ADMIN)
    request = Request({"type": "http", "state": {"token": token}})
    assert actor.name(request) == shown
    command = actor.by_caller(request, {"type": "remove_node", "node_id": 7})
    assert command == {
        "type": "by",
        "actor": shown,
        "command": {"type": "remove_node", "node_id": 7},
    }
