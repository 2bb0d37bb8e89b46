"""Keys of the document in every mode: their paths, and how a text for each is read."""

from __future__ import annotations

import functools
import typing
from collections.abc import Iterator
from typing import Literal, TypeAlias

from pydantic import BaseModel

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.scalars.labels import Labels
from zlayer_native.node.config.document import Config

Kind: TypeAlias = Literal["text", "list", "blocks", "map"]


@functools.cache
def kinds() -> dict[Path, Kind]:
    """Return every key that a text can set, and how the text is read. Blocks are set by key."""
    return {path: _kind(type_) for path, type_ in _keys(Config, ()) if not registry.is_block(type_)}


@functools.cache
def blocks() -> dict[Path, type[BaseModel]]:
    """Return every block of keys that is no item of a list, outer ones first."""
    return {path: type_ for path, type_ in _keys(Config, ()) if registry.is_block(type_)}


def _keys(model: type[BaseModel], above: Path) -> Iterator[tuple[Path, typing.Any]]:
    for cls in registry.modes().values() if registry.is_union(model) else (model,):
        for key, field in cls.model_fields.items():
            path = (*above, key)
            yield path, field.annotation
            if registry.is_block(field.annotation):
                yield from _keys(field.annotation, path)


def _kind(annotation: object) -> Kind:
    if annotation is Labels:
        return "map"
    if typing.get_origin(annotation) is not tuple:
        return "text"
    return "blocks" if registry.is_block(typing.get_args(annotation)[0]) else "list"
