"""Amounts of resources as text."""

from zlayer_native.model.jobs.queue import amounts
from zlayer_native.model.text import text
lazy from zlayer_native.model.generated.commands import Quota
lazy from zlayer_native.model.generated.jobs import Amounts


def _amount(name: str, count: float) -> str:
    return text.size(count).replace(" ", "") if name == "memory" else f"{count:.10g}"


def listed(resources: Amounts | None) -> str | None:
    """Return `gpu=1,cpu=4`; None if there are none."""
    by_kind = amounts(resources) if resources else {}
    return ",".join(f"{name}={_amount(name, count)}" for name, count in by_kind.items()) or None


def in_use(reserved: Amounts, most: Amounts | Quota) -> str:
    """Return `gpu 1 of 2, cpu 4 of 64`, for each resource that `most` has."""
    used = amounts(reserved)
    return ", ".join(
        f"{name} {_amount(name, used.get(name, 0))} of {_amount(name, count)}"
        for name, count in amounts(most, keeps_zero=True).items()
    )
