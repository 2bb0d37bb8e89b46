"""A watch of values over connections that end."""

from typing import Any, cast

from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.lifetime import NodeLifetime
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.values import ChangedValue, WatchPart


def _value(key: str, revision: int) -> ChangedValue:
    return key, b"1", revision


class _Core:
    """Answers with these parts, one after the other."""

    def __init__(self, *parts: dict[str, Any]) -> None:
        self._parts = list(parts)

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        return WatchPart(**self._parts.pop(0))

    def close_watch(self, watch: int) -> None:
        pass


async def test_parts_of_two_connections_are_not_joined() -> None:
    """The connection ended after the first part; `a` was deleted before the next one began."""
    core = _Core(
        {"changes": [_value("a", 1)], "revision": 5, "reset": True, "more": True},
        {"changes": [_value("b", 2)], "revision": 7, "reset": True, "more": True},
        {"changes": [_value("c", 3)], "revision": 7, "reset": False, "more": False},
    )
    changes = KV(cast("Coordination", core), NodeLifetime(1)).watch()
    assert [(await anext(changes)).key for _ in range(2)] == ["b", "c"]


async def test_a_broken_listing_is_not_joined_with_changes_of_the_same_revision() -> None:
    """The next server still has the changes that the first one had dropped: `a` is not deleted."""
    core = _Core(
        {"changes": [_value("a", 1)], "revision": 2, "reset": True, "more": False},
        {"changes": [_value("0", 5)], "revision": 7, "reset": True, "more": True},
        {
            "changes": [_value("0", 5)],
            "revision": 7,
            "reset": False,
            "more": False,
            "reopened": True,
        },
    )
    changes = KV(cast("Coordination", core), NodeLifetime(1)).watch()
    assert [(await anext(changes)).key for _ in range(2)] == ["a", "0"]


async def test_a_changed_value_at_the_same_revision_is_reported_after_a_restore() -> None:
    restored = ("a", b"2", 1)
    core = _Core(
        {"changes": [_value("a", 1)], "revision": 2, "reset": True, "more": False},
        {"changes": [restored], "revision": 3, "reset": True, "more": False},
    )
    changes = KV(cast("Coordination", core), NodeLifetime(1)).watch()
    assert [(await anext(changes)).value for _ in range(2)] == [b"1", b"2"]
