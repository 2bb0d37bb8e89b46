"""The core's defaults and limits of a spec's fields."""

from typing import Any

from zlayer_native.model.generated.constants import SPEC_DEFAULTS, SPEC_LIMITS


def default_of(field: str) -> Any:
    """Return the default of a field of a spec, such as `logs.files`; None if it is left out."""
    value: Any = SPEC_DEFAULTS
    for part in field.split("."):
        value = value.get(part)
    return value


def limits_of(key: str) -> tuple[int, int]:
    """Return the minimum and maximum of one of a job's integer keys."""
    return SPEC_LIMITS[key]
