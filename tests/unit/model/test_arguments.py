"""One way to write a duration, and errors that name the parameter."""

import math
from datetime import timedelta
from decimal import Decimal

import pytest

from zlayer_native.model.scalars.arguments import optional_seconds, request_timeout, seconds


@pytest.mark.parametrize(
    "value",
    [90, 90.0, Decimal(90), timedelta(minutes=1.5), "90", "90s", "1m30s", "1.5m", "90000ms"],
)
def test_each_form_of_a_duration_gives_its_seconds(value):
    assert seconds(value, "ttl") == optional_seconds(value, "ttl") == request_timeout(value) == 90


@pytest.mark.parametrize("value", [None, True, b"5", [5], 5j])
def test_another_type_is_a_type_error(value):
    with pytest.raises(TypeError, match=r"^ttl: expected seconds, a timedelta, or text"):
        seconds(value, "ttl")


@pytest.mark.parametrize("value", ["", "soon", "5 s", -1, timedelta(seconds=-1), math.nan, 10**400])
def test_another_value_is_a_value_error(value):
    with pytest.raises(ValueError, match=r"^wait: expected seconds"):
        optional_seconds(value, "wait")


def test_a_negative_duration_is_called_so():
    with pytest.raises(ValueError, match=r"got -1, which is negative$"):
        seconds(-1, "ttl")


def test_a_wait_can_be_endless():
    assert optional_seconds(None, "wait") is optional_seconds(math.inf, "wait") is None
