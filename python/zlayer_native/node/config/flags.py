"""Configuration values by dotted key, from programs and from command-line flags."""

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from zlayer_native.model.reporting.origins import Layer, Origin, Path, UntypedText
from zlayer_native.model.reporting.problems import ConfigProblem
from zlayer_native.node.config.text_values import put_text


@dataclass(frozen=True, slots=True)
class Flag:
    """A value, and the name of the flag that gave it, such as `--server`."""

    name: str
    value: Any


def dotted_layer(
    values: Mapping[str, Any], kind: Literal["flag", "implied"]
) -> tuple[Layer, list[ConfigProblem]]:
    """Return a layer of values by dotted key, such as `{"cluster.heartbeat_min_ttl": "15s"}`.

    A value of None is a flag that was not given. Maps are merged with those of lower layers, all
    else replaces them. Text is read as in a variable.

    Returns:
        The layer, and the problems found while parsing its text values.
    """
    layer = Layer()
    problems: list[ConfigProblem] = []
    for key, given in values.items():
        flag = given if isinstance(given, Flag) else Flag(f"flag {key}", given)
        if flag.value is None:
            continue
        origin = Origin(kind, flag.name if kind == "flag" else "")
        path: Path = tuple(key.split("."))
        flag_layer, value = Layer(), _plain(flag.value)
        if isinstance(value, UntypedText):
            problems += put_text(flag_layer, path, value, origin)
        else:
            flag_layer.put(path, value, origin)
        layer = flag_layer.over(layer)
    return layer, problems


def _plain(value: Any) -> Any:
    if isinstance(value, enum.Enum):
        return _plain(value.value)
    if isinstance(value, str):
        return UntypedText(value)
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    return value
