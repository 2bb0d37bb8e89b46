"""Conversion between a user's types and JSON, which never drops data silently."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection
from typing import Any

from pydantic import BaseModel, ConfigDict, PydanticUserError, TypeAdapter, ValidationError

#: By default, pydantic refuses bytes that are not UTF-8, and writes infinity as `null`.
JSON_CONFIG = ConfigDict(
    ser_json_bytes="base64", val_json_bytes="base64", ser_json_inf_nan="constants"
)


class Codec:
    """The JSON form of one type. Each method raises `ValueError` for data that does not fit."""

    def __init__(self, kind: Any) -> None:
        try:
            adapter = TypeAdapter(kind, config=JSON_CONFIG)
        except PydanticUserError:  # Models and dataclasses have a configuration of their own.
            adapter = TypeAdapter(kind)
        adapter.rebuild()
        # With `JSON_CONFIG`, text that a caller passes for `bytes` would be decoded as base64.
        self._python_validator = TypeAdapter(kind).validator
        self._validator = adapter.validator
        self._serializer = adapter.serializer

    def validate(self, value: object) -> Any:
        """Check a Python value, and convert it to the type."""
        return self._python_validator.validate_python(value, by_name=True)

    def dump(self, value: object, *, exclude_defaults: bool = False) -> bytes:
        """Return the value as one line of JSON."""
        return self._serializer.to_json(
            value,
            by_alias=False,
            round_trip=True,
            warnings="error",
            exclude_defaults=exclude_defaults,
        )

    def parse(self, text: bytes | str) -> Any:
        """Return the value of JSON that this process has dumped."""
        return self._validator.validate_json(text, by_alias=False, by_name=True)

    def encode(self, value: object) -> tuple[bytes, set[str]]:
        """Return JSON that parses to an equal value, and the names of its unused fields.

        A field is unused if it has its default wherever it occurs. A reader whose class lacks such
        a field loses nothing.
        """
        text = self.dump(value)
        if (parsed := self.parse(text)) != value:
            raise ValueError(
                f"{_changed_part(value, parsed)} would come back from JSON as a different value:"
                " annotate its exact type, also that of a dictionary's keys, and avoid NaN,"
                " subclasses, and private, secret or excluded fields"
            )
        if b"{" not in text or (sparse := self.dump(value, exclude_defaults=True)) == text:
            return text, set()
        return text, _key_counts(text).keys() - _key_counts(sparse).keys()

    def decode(self, text: bytes, unused_fields: Collection[str]) -> Any:
        """Return the value that `encode` has stored, perhaps with another version of the type."""
        value = self.parse(text)
        if b"{" in text and (kept := self.dump(value)) != text:
            dropped = (_key_counts(text) - _key_counts(kept)).keys() - unused_fields
            if dropped:
                raise ValueError(f"the field `{min(dropped)}` is unknown")
        return value


def reason(error: Exception) -> str:
    """Return a short description of why data did not fit."""
    if not isinstance(error, ValidationError):
        return " ".join(str(error).split())[:300]
    first = error.errors()[0]
    place = ".".join(map(str, first["loc"]))
    return f"{place}: {first['msg']}" if place else first["msg"]


def _changed_part(value: object, parsed: object) -> str:
    """Name the first field in which two models differ; for other values, the whole."""
    if isinstance(value, BaseModel) and isinstance(parsed, BaseModel):
        for name, field in parsed:
            if field != getattr(value, name, None):
                return f"the field `{name}`"
    return "it"


def _key_counts(text: bytes) -> Counter[str]:
    """Count the keys of all objects in a JSON document."""
    keys: list[str] = []
    json.loads(text, object_hook=keys.extend)
    return Counter(keys)
