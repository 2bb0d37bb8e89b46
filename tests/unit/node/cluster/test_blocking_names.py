"""The blocking API has every method of the asynchronous classes, with the same parameters."""

from __future__ import annotations

import inspect
from typing import Any

import pytest

import zlayer_native
from zlayer_native import blocking

#: The block of `blocking.Cluster.open` closes it; `opener` is filled in by the package itself.
ONE_SIDED = {"close", "opener", "end"}


def parameters(function: Any) -> list[tuple[str, Any, Any]]:
    """Name, kind and default of each parameter."""
    found = inspect.signature(function).parameters.values()
    return [(one.name, one.kind, one.default) for one in found]


def methods(kind: type[Any]) -> dict[str, list[tuple[str, Any, Any]]]:
    """The parameters of each public method."""
    return {
        name: parameters(value)
        for name, value in inspect.getmembers(kind)
        if not name.startswith("_") and callable(value) and name not in ONE_SIDED
    }


@pytest.mark.parametrize(
    "name", ["ClusterSecrets", "ClusterServices", "KV", "Cluster", "ClusterAccess"]
)
def test_both_have_the_same_methods(name: str) -> None:
    assert methods(getattr(blocking, name)) == methods(getattr(zlayer_native, name))
