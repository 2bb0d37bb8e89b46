"""Refuses keys and values that exceed a limit, before they are copied or sent.

The servers enforce the same limits, but only on a request that has been built and has reached them.
"""

import itertools
from collections.abc import Iterable, Mapping

from zlayer_native.errors import StoreFull
from zlayer_native.model.limits import (
    KEY_BYTES_MAX,
    READ_KEYS_MAX,
    TRANSACTION_BYTES_MAX,
    VALUE_BYTES_MAX,
    VALUES_BYTES_MAX,
    VALUES_MAX,
)
from zlayer_native.model.scalars.arguments import checked_key, invalid, wrong_type
from zlayer_native.model.scalars.quoting import quoted

#: Bytes that a request needs at least for the tags and numbers of one write or condition.
_ITEM_BYTES = 4
_VALUE_TYPES = (bytes, str, bytearray, memoryview)


def encoded(value: bytes | str) -> bytes:
    """Return a value as bytes that the caller can't change before they are sent."""
    _checked_size(value)
    if isinstance(value, str):
        value = value.encode()
        _checked_size(value)
    return value if type(value) is bytes else bytes(value)


def encoded_values(values: Mapping[str, bytes | str]) -> dict[str, bytes]:
    """Return the values of `put_many`, unless even an empty store would be too small for them."""
    if len(values) > VALUES_MAX:
        raise _store_too_small(f"{VALUES_MAX} keys")
    sizes = (len(checked_key(key, "key")) + _checked_size(value) for key, value in values.items())
    if sum(sizes) > VALUES_BYTES_MAX:
        raise _store_too_small(f"{VALUES_BYTES_MAX >> 20} MiB")
    return {key: encoded(value) for key, value in values.items()}


def encoded_transaction(
    writes: Mapping[str, bytes | str | None], if_revisions: Mapping[str, int]
) -> dict[str, bytes | None]:
    """Return the writes of a transaction, unless they are too large for one request."""
    contents, size = {}, 0
    for key, value in writes.items():
        content = contents[checked_key(key, "key")] = None if value is None else encoded(value)
        size += _ITEM_BYTES + len(key) + len(content or b"")
        _check_transaction_size("writes", size)
    for key in if_revisions:
        size += _ITEM_BYTES + len(checked_key(key, "key"))
        _check_transaction_size("if_revisions", size)
    return contents


def checked_keys(keys: Iterable[str]) -> list[str]:
    """Return the keys of `get_many`, unless they are too many for one request."""
    if isinstance(keys, (str, bytes)) or not isinstance(keys, Iterable):
        raise wrong_type("keys", "a list of keys", keys)
    checked = [*itertools.islice(keys, READ_KEYS_MAX + 1)]
    if not _are_short_ascii(checked):
        for key in checked:
            checked_key(key, "keys")
    size = len("".join(checked).encode()) + _ITEM_BYTES * len(checked)
    if len(checked) > READ_KEYS_MAX or size > TRANSACTION_BYTES_MAX:
        limit = f"{READ_KEYS_MAX} keys and {TRANSACTION_BYTES_MAX >> 20} MiB"
        raise invalid("keys", f"at most {limit} in one call: split them, or use `items`")
    return checked


def _are_short_ascii(keys: list[str]) -> bool:
    """Return whether `checked_key` accepts all keys for that reason, without a call for each."""
    return (
        {*map(type, keys)} == {str}
        and max(map(len, keys)) <= KEY_BYTES_MAX
        and all(map(str.isascii, keys))
    )


def _checked_size(value: bytes | str) -> int:
    """Return the size of a value, in which a character counts as one byte."""
    if not isinstance(value, _VALUE_TYPES):
        raise TypeError(
            f"a value must be text or bytes, not {quoted(value)}: serialize it first, for example"
            " as JSON"
        )
    size = value.nbytes if isinstance(value, memoryview) else len(value)
    if size > VALUE_BYTES_MAX:
        raise invalid("value", f"at most {VALUE_BYTES_MAX} bytes, got {size}")
    return size


def _check_transaction_size(parameter: str, size: int) -> None:
    if size > TRANSACTION_BYTES_MAX:
        limit = f"{TRANSACTION_BYTES_MAX >> 20} MiB"
        raise invalid(parameter, f"too large for one transaction, whose limit is {limit}: split it")


def _store_too_small(limit: str) -> StoreFull:
    message = f"values: the whole store holds at most {limit}; nothing was written"
    return StoreFull(message, code="limit_reached")
