"""Python and the core enforce the same limits and the same rule for names."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.boundary.real_core import RealCore, create_token, real_core
from tests.contract.golden import load
from tests.unit.api.api import NODES, TOKENS, running_api
from zlayer_native.api.routes.tokens import TTL_MAX, USES_MAX
from zlayer_native.errors import InvalidRequest, LabelNotPermitted
from zlayer_native.model.scalars.labels import LABELS_MAX, is_label_key, is_label_value, is_name

#: What both languages hold their rule to.
TABLE = load("labels")


async def takes(core: RealCore, **fields: Any) -> bool:
    """Whether the core makes such a token."""
    try:
        await core.server.propose({**create_token(), **fields})
    except InvalidRequest, LabelNotPermitted:
        return False
    return True


@pytest.mark.parametrize(
    ("kind", "rule"),
    [("names", is_name), ("label_keys", is_label_key), ("label_values", is_label_value)],
)
def test_the_rule_is_that_of_the_table(kind: str, rule: Callable[[str], bool]) -> None:
    for verdict in ("good", "bad"):
        for text in TABLE[kind][verdict]:
            assert rule(text) is (verdict == "good"), text


def test_the_prefix_of_a_key_has_a_limit() -> None:
    prefix = ".".join(["a" * 49] * 5)
    assert is_label_key(f"{prefix}.abc/x")
    assert not is_label_key(f"{prefix}.abcd/x")


def requests(kind: str, text: str) -> list[dict[str, Any]]:
    """What a token can be asked for with a text of this kind."""
    if kind == "names":
        return [{"name": text}]
    if kind == "label_keys":
        return [{"labels": {text: "x"}}, {"labels_allowed": [text]}]
    return [{"labels": {"x": text}}]


@pytest.mark.parametrize("kind", TABLE)
async def test_one_rule_in_core_api_and_selectors(tmp_path: Path, kind: str) -> None:
    async with real_core(tmp_path) as core, running_api() as api:
        for good, text in ((v == "good", text) for v in ("good", "bad") for text in TABLE[kind][v]):
            for fields in requests(kind, text):
                assert await takes(core, **fields) is good, fields
                response = await api.call("POST", TOKENS, json=fields)
                assert response.status_code == (201 if good else 400), fields
            if kind != "names":
                label = f"{text}=x" if kind == "label_keys" else f"x={text}"
                selector = await api.call("GET", NODES, params={"label": label})
                assert selector.status_code == (200 if good else 400), label


@pytest.mark.parametrize("above", [0, 1], ids=["at_the_limit", "above_it"])
async def test_the_limits_are_the_same(tmp_path: Path, above: int) -> None:
    async with real_core(tmp_path) as core:
        many = {f"k{n}": "v" for n in range(LABELS_MAX + above)}
        for fields in (
            {"uses_max": USES_MAX + above},
            {"labels": many},
            {"labels_allowed": list(many)},
        ):
            assert await takes(core, **fields) is (above == 0)


async def test_the_longest_life_of_a_token_is_taken(tmp_path: Path) -> None:
    async with real_core(tmp_path) as core:
        assert await takes(core, expires_ms=create_token(ttl_s=TTL_MAX)["expires_ms"])
        # An hour more is for clocks that disagree.
        assert not await takes(core, expires_ms=create_token(ttl_s=TTL_MAX + 3700)["expires_ms"])
