"""Finds text that UTF-8 can't encode. It comes from escapes in JSON, and from undecodable bytes."""

from collections.abc import Mapping

NOT_UNICODE = "expected valid Unicode, without unpaired surrogates or bytes that are not UTF-8"

#: Characters of a field's path that a message shows.
_PATH_MAX = 64


def field_with_surrogate(document: object) -> str | None:
    """Return the path of a field whose name or text has an unpaired surrogate; None if none has."""
    pending = [("", document)]
    while pending:
        path, value = pending.pop()
        if isinstance(value, Mapping):
            for key, item in value.items():
                below = (f"{path}.{key}" if path else str(key))[:_PATH_MAX]
                pending += [(below, item), (below, key)]
        elif isinstance(value, list | tuple):
            pending += [(path, item) for item in value]
        elif isinstance(value, str) and value.encode(errors="replace").decode() != value:
            return path.encode(errors="backslashreplace").decode()
    return None
