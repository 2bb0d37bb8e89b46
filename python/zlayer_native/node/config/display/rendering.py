"""Rendering of a configuration as YAML, TOML or JSON that loads back unchanged."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Literal

from zlayer_native.model.reporting.origins import Path
from zlayer_native.node.config.display.plain import Data, to_data
from zlayer_native.node.config.document import Config

#: Returns the trailing comment for the value at a path, or "" for none.
type Comment = Callable[[Path], str]

_YAML_PLAIN = re.compile(r"[A-Za-z/][A-Za-z0-9_./-]*")
#: Words that some YAML parsers read as a boolean or null.
_YAML_WORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
_TOML_BARE = re.compile(r"[A-Za-z0-9_-]+")


def render(config: Config, format: Literal["yaml", "toml", "json"] = "yaml") -> str:
    """Return the document as text: every key, durations as integer seconds.

    TOML has no null, so a key that is null is left out there.

    Args:
        config: the configuration.
        format: language of the text.
    """
    data = to_data(config)
    if format == "json":
        return json.dumps(data, indent=2) + "\n"
    return (yaml_text if format == "yaml" else toml_text)(data)


def yaml_text(data: Data, comment: Comment = lambda _: "") -> str:
    """Return YAML in block style; the comments follow the values."""
    return "".join(f"{line}\n" for line in _yaml_block(data, (), comment))


def _yaml_block(data: Data, path: Path, comment: Comment) -> Iterator[str]:
    items: Iterator[tuple[str, str | int, Data]]
    if isinstance(data, dict):
        items = ((_yaml_scalar(key) + ":", key, item) for key, item in data.items())
    elif isinstance(data, list):
        items = (("-", index, item) for index, item in enumerate(data))
    else:
        raise TypeError("a single value can't be rendered as a document")
    for prefix, key, item in items:
        item_path = (*path, key)
        if not isinstance(item, dict | list) or not item:
            yield f"{prefix} {_yaml_scalar(item)}{comment(item_path)}"
        elif prefix == "-":
            first, *rest = _yaml_block(item, item_path, comment)
            yield f"- {first}"
            yield from (f"  {line}" for line in rest)
        else:
            yield prefix
            yield from (f"  {line}" for line in _yaml_block(item, item_path, comment))


def _yaml_scalar(value: Data) -> str:
    if not isinstance(value, str):
        return json.dumps(value)  # Maps and lists only get here when they are empty.
    plain = _YAML_PLAIN.fullmatch(value) and value.lower() not in _YAML_WORDS
    return value if plain else _quoted(value)


def toml_text(data: Data, comment: Comment = lambda _: "") -> str:
    """Return TOML with tables and lists of tables; the comments follow the values."""
    return "\n".join(_toml_table(data, (), (), comment)).lstrip("\n") + "\n"


def _toml_table(data: Data, name: tuple[str, ...], path: Path, comment: Comment) -> Iterator[str]:
    if not isinstance(data, dict):
        raise TypeError("a TOML table must be a mapping")
    tables: dict[str, Data] = {}
    for key, item in data.items():
        if _is_table(item) or (isinstance(item, list) and item and _is_table(item[0])):
            tables[key] = item
        elif isinstance(item, list):
            yield from _toml_list(key, item, (*path, key), comment)
        elif item is not None:
            yield f"{_toml_key(key)} = {_toml_scalar(item)}{comment((*path, key))}"
    for key, item in tables.items():
        table_name = (*name, key)
        title = ".".join(map(_toml_key, table_name))
        if isinstance(item, list):
            for index, table in enumerate(item):
                yield from ("", f"[[{title}]]")
                yield from _toml_table(table, table_name, (*path, key, index), comment)
        else:
            yield from ("", f"[{title}]")
            yield from _toml_table(item, table_name, (*path, key), comment)


def _is_table(value: Data) -> bool:
    return isinstance(value, dict) and bool(value)


def _toml_list(key: str, items: list[Data], path: Path, comment: Comment) -> Iterator[str]:
    yield f"{_toml_key(key)} = ["
    for index, item in enumerate(items):
        yield f"  {_toml_scalar(item)},{comment((*path, index))}"
    yield "]"


def _toml_key(key: str) -> str:
    return key if _TOML_BARE.fullmatch(key) else _quoted(key)


def _toml_scalar(value: Data) -> str:
    return _quoted(value) if isinstance(value, str) else json.dumps(value)


def _quoted(text: str) -> str:
    # JSON quoting is also valid in YAML and TOML, as long as it uses no surrogate pairs.
    return json.dumps(text, ensure_ascii=False)
