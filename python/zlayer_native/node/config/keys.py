"""The configuration keys of all modes: their paths, and how a text value is parsed for each."""

import functools
import typing
from collections.abc import Iterator
from typing import Literal

from pydantic import BaseModel

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.scalars.labels import Labels
from zlayer_native.node.config.document import Config

type Kind = Literal["text", "list", "blocks", "map"]


@functools.cache
def kinds() -> dict[Path, Kind]:
    """Return each key that can be set from text, and how that text is parsed. Blocks can't be."""
    return {path: _kind(type_) for path, type_ in _keys(Config, ()) if not registry.is_block(type_)}


@functools.cache
def blocks() -> dict[Path, type[BaseModel]]:
    """Return all blocks except list items, outermost first."""
    return {path: type_ for path, type_ in _keys(Config, ()) if registry.is_block(type_)}


def _keys(model: type[BaseModel], parent: Path) -> Iterator[tuple[Path, typing.Any]]:
    for cls in registry.modes().values() if registry.is_union(model) else (model,):
        for key, field in cls.model_fields.items():
            path = (*parent, key)
            yield path, field.annotation
            if registry.is_block(field.annotation):
                yield from _keys(field.annotation, path)


def _kind(annotation: object) -> Kind:
    if annotation is Labels:
        return "map"
    if typing.get_origin(annotation) is not tuple:
        return "text"
    return "blocks" if registry.is_block(typing.get_args(annotation)[0]) else "list"
