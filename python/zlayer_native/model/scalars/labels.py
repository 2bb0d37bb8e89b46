"""The rules for node names and labels.

The core has the same rule (`zlayer-core/src/state/rules.rs`); `tests/contract/golden/labels.json`
keeps the two in agreement.
"""

import re
from collections.abc import Iterator, Mapping

#: Matches names, which additionally must not contain "..".
NAME_PATTERN = r"[A-Za-z0-9](?:[-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_NAME = re.compile(NAME_PATTERN)
_VALUE = re.compile(r"[-A-Za-z0-9_.]{0,63}")
_DNS_LABEL = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
_PREFIX_BYTES_MAX = 253  # A DNS name, RFC 1035.

#: Descriptions of the expected formats, for messages.
NAME_EXPECTED = "1-63 of A-Z a-z 0-9 - _ . that start and end with a letter or digit, without '..'"
KEY_EXPECTED = (
    "1-63 of A-Z a-z 0-9 - _ . that start and end with a letter or digit, after an optional DNS"
    " name and /"
)
VALUE_EXPECTED = "0-63 of A-Z a-z 0-9 - _ ."

RESERVED_PREFIX = "zlayer.io/"
#: The label that the cluster gives to a node with GPUs.
GPU_MODEL = "zlayer.io/gpu-model"
#: Maximum labels of one node, as in the control state.
LABELS_MAX = 32


def is_name(text: str) -> bool:
    """Whether the text may be the name of a node."""
    return _NAME.fullmatch(text) is not None and ".." not in text


def is_label_key(text: str) -> bool:
    """Whether users may set a label with this key; keys under `zlayer.io/` are reserved."""
    if is_reserved(text):
        return False
    prefix, slash, name = text.rpartition("/")
    return _NAME.fullmatch(name) is not None and (not slash or _is_dns_name(prefix))


def is_label_value(text: str) -> bool:
    """Whether the text may be a label's value."""
    return _VALUE.fullmatch(text) is not None


def is_reserved(key: str) -> bool:
    """Whether only zlayer itself sets labels of this key."""
    return key.startswith(RESERVED_PREFIX)


def _is_dns_name(text: str) -> bool:
    return len(text) <= _PREFIX_BYTES_MAX and all(map(_DNS_LABEL.fullmatch, text.split(".")))


class Labels(Mapping[str, str]):
    """An immutable map that can be hashed, compared with a dict, and pickled. Sorted by key."""

    __slots__ = ("_items",)
    _items: dict[str, str]

    def __init__(self, items: Mapping[str, str] | None = None) -> None:
        object.__setattr__(self, "_items", dict(sorted((items or {}).items())))

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError("labels can't be changed")

    def __getitem__(self, key: str) -> str:
        return self._items[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __hash__(self) -> int:
        return hash(tuple(self._items.items()))

    def __repr__(self) -> str:
        return repr(self._items)

    def __reduce__(self) -> tuple[type[Labels], tuple[dict[str, str]]]:
        return Labels, (dict(self._items),)
