"""Conversion of a configuration to plain data, for writing, display and comparison."""

import pathlib
from collections.abc import Mapping
from typing import cast

from pydantic import BaseModel

#: Blocks, lists and scalars, in the order of the fields.
type Data = dict[str, Data] | list[Data] | str | int | None


def to_data(value: object) -> Data:
    """Return the value with durations as whole seconds, paths as text, labels as maps."""
    if isinstance(value, BaseModel):
        return {key: to_data(getattr(value, key)) for key in type(value).model_fields}
    if isinstance(value, Mapping):
        return {str(key): to_data(item) for key, item in value.items()}
    if isinstance(value, tuple):
        return [to_data(item) for item in value]
    if isinstance(value, pathlib.Path | str):
        return str(value)  # Also converts string enums, so that readers need not know their class.
    if value is None or isinstance(value, int):
        return value
    raise TypeError(f"a {type(value).__name__} is not a valid configuration value")


def to_values(config: BaseModel) -> dict[str, Data]:
    """Return the values of a configuration by key, such as `http.bind`; a list is one value."""
    blocks = cast("dict[str, Data]", to_data(config))
    return {
        f"{block}.{key}" if key else block: value
        for block, values in blocks.items()
        for key, value in (values if isinstance(values, dict) else {"": values}).items()
    }
