"""Reads an object's keys, in any format, as a `Version`."""

from collections.abc import Mapping
from dataclasses import replace

from pydantic import BaseModel

from zlayer_native.errors import ClassMismatch
from zlayer_native.library.replicated import format_1
from zlayer_native.library.replicated.layout import FORMAT, Head, Keys, Version, decode
from zlayer_native.library.replicated.state.codec import reason
from zlayer_native.library.replicated.state.pieces import Unstored
from zlayer_native.library.values.value_types import ValueChange


class Reader:
    """Reads the versions of one object.

    Attributes:
        absent: the version of an object that has no keys.
    """

    def __init__(self, keys: Keys, kind: type[BaseModel]) -> None:
        self._keys = keys
        self._kind = kind
        self._initial = Unstored(kind())
        self.absent = Version(0, Head(format=2), self._initial)

    def read(self, stored: Mapping[str, ValueChange], previous: Version) -> Version:
        """Return the version that the keys hold.

        Raises:
            ClassMismatch: the keys can't be read, or hold calls of format 1 that the class lacks.
        """
        keys = self._keys
        if (entry := stored.get(keys.head)) is None:
            return self.absent
        try:
            fields = Head.read_fields(entry.value or b"")
            stored_format = fields.get("format") if isinstance(fields, dict) else None
            if isinstance(stored_format, int) and stored_format > FORMAT:
                raise ClassMismatch(
                    f"{keys.name} is stored in format {stored_format}, and this release reads"
                    f" formats up to {FORMAT}: upgrade zlayer-native"
                )
            head = format_1.read_head(entry) if stored_format == 1 else Head.model_validate(fields)
            if head.converting is None:
                return decode(keys, stored, head, self._initial)
            located = format_1.locate(keys, stored, head, is_format_1=stored_format == 1)
        except (ValueError, LookupError, TypeError) as error:
            raise ClassMismatch(
                f"{keys.name} can't be read: {reason(error)}. A program has changed the keys below"
                f" {keys.prefix}: restore them from a backup, or delete them all"
            ) from None
        if located.parts == previous.parts:
            return replace(located, piece=previous.piece)
        try:
            return format_1.replay(keys, stored, located, self._kind)
        except ValueError as error:
            raise self.mismatch(error) from None

    def mismatch(self, error: ValueError) -> ClassMismatch:
        """Return the error for stored data that does not fit the class."""
        return ClassMismatch(
            f"{self._kind.__name__} can't read the stored state of {self._keys.name}:"
            f" {reason(error)}. Open the object with the newest version of its class"
        )
