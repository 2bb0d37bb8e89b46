"""The keys of service and job files, for `zlayerd explain` and for the manual's table."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import NamedTuple

from pydantic import BaseModel

from zlayer_native.model.reporting.registry import model_at
from zlayer_native.node.config.display.docstrings import attributes


class FileKey(NamedTuple):
    """A key, as its model's docstring describes it.

    Attributes:
        key: its path, such as `health.every`.
        default: as a file would have it; empty if there is none.
        meaning: what it does; empty for a block that is described by its own keys alone.
    """

    key: str
    default: str
    meaning: str


def file_keys(model: type[BaseModel], above: str = "") -> Iterator[FileKey]:
    """Yield the keys of a model, each block before its own keys.

    Raises:
        LookupError: a key has no description.
    """
    meanings = attributes(model)
    for key, field in model.model_fields.items():
        default = field.get_default(call_default_factory=True)
        if isinstance(default, BaseModel):
            yield FileKey(f"{above}{key}", "", "")
        elif key in meanings:
            yield FileKey(f"{above}{key}", _written(default), meanings[key].removesuffix("."))
        else:
            raise LookupError(f"{model.__name__}: describe `{key}` below `Attributes:`")
        if block := model_at(model, (key,), {}):
            yield from file_keys(block, f"{above}{key}.")


def _written(default: object) -> str:
    if isinstance(default, str):
        return default
    return json.dumps(default) if isinstance(default, int | float | dict) else ""
