"""Conversion between a user's types and JSON, which never drops a field."""

import json
from collections import Counter
from collections.abc import Collection
from typing import Any

from pydantic import ConfigDict, ValidationError

from zlayer_native.library.replicated.state.pieces import make_text

#: By default, pydantic refuses bytes that are not UTF-8, and writes infinity as `null`.
JSON_CONFIG = ConfigDict(
    ser_json_bytes="base64", val_json_bytes="base64", ser_json_inf_nan="constants"
)


class Codec:
    """The JSON form of one type. Each method raises `ValueError` for data that does not fit.

    Args:
        validator: pydantic's `SchemaValidator` for the type.
        serializer: its `SchemaSerializer`.
    """

    def __init__(self, validator: Any, serializer: Any) -> None:
        self._validator = validator
        self._serializer = serializer

    def dump(self, value: object, **options: Any) -> bytes:
        """Return the value as one line of JSON; the options are pydantic's."""
        dumped: bytes = self._serializer.to_json(
            value, by_alias=False, round_trip=True, warnings="error", **options
        )
        return dumped

    def parse(self, dumped: bytes) -> Any:
        """Return the value of JSON that this process has dumped."""
        return self._validator.validate_json(dumped, by_alias=False, by_name=True)

    def encode(self, value: object, dumped: bytes) -> bytes:
        """Return the text to store for a value and its JSON, which names the unused fields.

        A field is unused if it has its default wherever it occurs. A reader whose class lacks such
        a field loses nothing.
        """
        if b"{" not in dumped or (sparse := self.dump(value, exclude_defaults=True)) == dumped:
            return make_text(dumped)
        return make_text(dumped, _key_counts(dumped).keys() - _key_counts(sparse).keys())

    def decode(self, dumped: bytes, unused_fields: Collection[str]) -> Any:
        """Return the value of stored JSON, which another version of the type may have written."""
        value = self.parse(dumped)
        if b"{" in dumped and (kept := self.dump(value)) != dumped:
            # The outermost key first: those inside an unknown field may be data, and not fields.
            for key in reversed(_key_counts(dumped) - _key_counts(kept)):
                if key not in unused_fields:
                    raise ValueError(f"the field `{key}` is unknown")
        return value


def reason(error: Exception) -> str:
    """Return a short description of why data did not fit."""
    if not isinstance(error, ValidationError):
        return " ".join(str(error).split())[:300]
    first = error.errors(include_input=False)[0]
    place = ".".join(map(str, first["loc"]))
    return (f"{place}: {first['msg']}" if place else first["msg"])[:300]


def _key_counts(dumped: bytes) -> Counter[str]:
    """Count the keys of all objects in a JSON document, those of inner objects first."""
    keys: list[str] = []
    json.loads(dumped, object_hook=keys.extend)
    return Counter(keys)
