"""Selectors of labels, as the core reads them for Python."""

import pickle

import pytest

from zlayer_native._bridge.selector import Selector
from zlayer_native.errors import ConfigError

A = {"gpu": "a100", "zone": "eu-1"}
B = {"zone": "eu-2", "spot": "yes"}
C: dict[str, str] = {}
D = {"nvidia.com/gpu.product": "A100-SXM4-80GB", "empty": ""}


@pytest.mark.parametrize(
    ("text", "selected"),
    [
        ("", [A, B, C, D]),
        (" ", [A, B, C, D]),
        ("gpu", [A]),
        ("!gpu", [B, C, D]),
        ("gpu=a100", [A]),
        ("gpu != a100", [B, C, D]),
        ("zone in (eu-1, eu-2)", [A, B]),
        ("zone notin (eu-1)", [B, C, D]),
        ("zone in (eu-1,eu-2),!spot", [A]),
        ("gpu=a100,zone=eu-2", []),
        ("nvidia.com/gpu.product=A100-SXM4-80GB", [D]),
        ("nvidia.com/gpu.product in (A100-SXM4-80GB, x),empty=", [D]),
        ("!nvidia.com/gpu.product", [A, B, C]),
        ("GPU", []),
    ],
)
def test_a_selector_matches_the_expected_labels(text: str, selected: list[dict[str, str]]) -> None:
    assert [labels for labels in (A, B, C, D) if Selector(text).matches(labels)] == selected


@pytest.mark.parametrize(
    "text",
    [
        "=",
        "gpu==a",
        "a b",
        "zone in eu-1",
        "zone in ()",
        ",",
        "gpu,",
        "_gpu",
        "a/b/c",
        "!",
        "a=b c",
    ],
)
def test_an_invalid_selector_is_named_in_the_error(text: str) -> None:
    with pytest.raises(ConfigError, match=r"selector '.*': character \d+: .*key, !key, key=value"):
        Selector(text)


def test_a_syntax_error_names_the_position_and_the_expected_token() -> None:
    with pytest.raises(ConfigError, match=r"character 9: expected '\(' and values; found 'eu-1'"):
        Selector("zone in eu-1")


def test_a_selector_is_normalized_hashable_and_picklable() -> None:
    selector = Selector(" zone  in ( b,a ), !spot,gpu = x")
    assert str(selector) == "zone in (a,b),!spot,gpu=x"
    assert repr(selector) == "Selector('zone in (a,b),!spot,gpu=x')"
    assert pickle.loads(pickle.dumps(selector)) == selector
    assert hash(Selector("zone in (a,b),!spot,gpu=x")) == hash(selector)
    assert selector != Selector("")
