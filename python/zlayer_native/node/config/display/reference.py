"""Reference of the configuration: every key of every mode, as the models declare it."""

import typing
from collections.abc import Iterator
from dataclasses import dataclass

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from zlayer_native.model.reporting import registry
from zlayer_native.model.scalars.labels import LABELS_MAX, Labels
from zlayer_native.model.validation.fields import LengthBounds, Takes
from zlayer_native.node.config import load as _modes  # noqa: F401 - imports every mode.
from zlayer_native.node.config.display.docstrings import attributes
from zlayer_native.node.config.display.plain import Data, to_data
from zlayer_native.node.config.document import Config
from zlayer_native.node.config.environment import PREFIX
from zlayer_native.node.config.key_versions import SINCE


@dataclass(frozen=True)
class Key:
    """A key of the configuration.

    Attributes:
        key: dotted name; `[]` stands for an item of a list.
        the modes that have this key, such as `worker-tier/server`; empty means all modes.
        kind: what kind of value it takes, such as `duration`.
        the accepted values: a range, a format, or a list of words.
        required: whether it has no default.
        the default value, in angle brackets if it depends on the machine.
        the version that introduced the key.
        variable: the environment variable that sets it; empty within lists.
        description of the key.
    """

    key: str
    modes: tuple[str, ...]
    kind: str
    values: str
    required: bool
    default: Data
    since: str
    variable: str
    text: str


def reference() -> list[Key]:
    """Return all keys in document order. A key that differs by mode is listed once per variant."""
    keys: dict[tuple[object, ...], Key] = {}
    for key in _keys(Config, ""):
        # The description is compared too: `peers` means different things in different modes.
        identity = (key.key, key.kind, key.values, repr(key.default), key.text)
        earlier = keys.get(identity)
        modes = (*earlier.modes, *key.modes) if earlier else key.modes
        keys[identity] = Key(**{**vars(earlier or key), "modes": modes})
    # List the keys of a list's items right below the list, even if they belong to different modes.
    order = list(dict.fromkeys(_enclosing_list(key) for key in keys.values()))
    return sorted(keys.values(), key=lambda key: order.index(_enclosing_list(key)))


def _enclosing_list(key: Key) -> str:
    return key.key.partition("[]")[0]


def _keys(model: type[BaseModel], prefix: str, mode: tuple[str, ...] = ()) -> Iterator[Key]:
    texts = attributes(model)
    for name, field in model.model_fields.items():
        dotted = f"{prefix}{name}"
        if registry.is_union(field.annotation):
            for (title, role), cls in registry.modes().items():
                yield from _keys(cls, f"{dotted}.", (f"{title}/{role}" if role else title,))
        elif registry.is_block(field.annotation):
            yield from _keys(field.annotation, f"{dotted}.", mode)
        else:
            yield _key(dotted, field, mode, texts.get(name, ""))
            if registry.is_block(item := _item_type(field.annotation)):
                yield from _keys(item, f"{dotted}[].", mode)


def _key(dotted: str, field: FieldInfo, mode: tuple[str, ...], text: str) -> Key:
    kind, values = _kind_and_values(field)
    required, default = field.is_required(), _default(field)
    if dotted == "cluster.mode":
        values, default = ", ".join(registry.MODE_NAMES), registry.DEFAULT_MODE
        text, mode = "What kind of cluster this process is part of.", ()
    elif dotted == "cluster.role":
        values, default, required = ", ".join(registry.ROLE_NAMES), None, True
    in_list = "[]" in dotted
    variable = "" if in_list else PREFIX + dotted.replace(".", "__").upper()
    return Key(dotted, mode, kind, values, required, default, SINCE[dotted], variable, text)


def _kind_and_values(field: FieldInfo) -> tuple[str, str]:
    """Return the kind of a field's value, and a description of the accepted values."""
    for marker in field.metadata:
        if isinstance(marker, Takes):
            return marker.kind, marker.values
    if field.annotation is Labels:
        return "map", f"at most {LABELS_MAX} labels"
    item = _item_type(field.annotation)
    if item is None:
        return "word", ""  # `mode` and `role`: each class accepts only its own value.
    count = next(
        f"{marker.low}..{marker.high}"
        for marker in field.metadata
        if isinstance(marker, LengthBounds)
    )
    if typing.get_origin(item) is typing.Annotated:
        takes = next(marker for marker in typing.get_args(item) if isinstance(marker, Takes))
        return "list", f"{count} of {takes.values}"
    return "list of blocks", count


def _default(field: FieldInfo) -> Data:
    if field.default_factory is not None and isinstance(field.json_schema_extra, dict):
        return str(field.json_schema_extra["default"])
    return None if field.is_required() else to_data(field.default)


def _item_type(annotation: object) -> object:
    """Return the item type of a list annotation, or None for any other annotation."""
    is_list = typing.get_origin(annotation) is tuple
    return typing.get_args(annotation)[0] if is_list else None
