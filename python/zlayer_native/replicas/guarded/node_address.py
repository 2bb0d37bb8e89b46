"""Tells the guard where a specification has the node's address, which may change between starts."""

from typing import Any

#: Placeholder for the address while a specification is built. No user text has a NUL byte.
MARK = "\0the node's address\0"


def fill_address(spec: dict[str, Any], address: str) -> dict[str, Any]:
    """Return the specification with the address for each `MARK`, and a list of those places."""
    uses: list[tuple[str, list[str]]] = []

    def filled(value: Any, pointer: str) -> Any:
        if isinstance(value, str) and MARK in value:
            uses.append((pointer, value.split(MARK)))
            return value.replace(MARK, address)
        if isinstance(value, list):
            return [filled(item, f"{pointer}/{index}") for index, item in enumerate(value)]
        if isinstance(value, dict):
            return {
                key.replace(MARK, address): filled(item, f"{pointer}/{_escaped(key)}")
                for key, item in value.items()
            }
        return value

    return {**filled(spec, ""), "address": {"ip": address, "uses": uses}}


def _escaped(key: str) -> str:
    """Return a key as a part of a JSON pointer (RFC 6901)."""
    return key.replace("~", "~0").replace("/", "~1")
