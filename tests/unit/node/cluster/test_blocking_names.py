"""The blocking API has every method of the asynchronous classes, with the same parameters."""

import inspect
from typing import Any

import pytest

import zlayer_native
from zlayer_native import blocking

#: `opener` is filled in by the package itself.
ONE_SIDED = {"opener", "end"}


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
    "name",
    [
        "ClusterSecrets",
        "ClusterServices",
        "KV",
        "Cluster",
        "ClusterAccess",
        "Client",
        "Lock",
        "Leadership",
    ],
)
def test_both_have_the_same_methods(name: str) -> None:
    assert methods(getattr(blocking, name)) == methods(getattr(zlayer_native, name))


@pytest.mark.parametrize("name", ["Lock", "Leadership"])
def test_locks_and_terms_have_the_same_attributes(name: str) -> None:
    names = [
        {one for one in dir(getattr(package, name)) if not one.startswith("_")}
        for package in (blocking, zlayer_native)
    ]
    assert names[0] == names[1] >= {"fence", "held", "is_lost", "lost"}
