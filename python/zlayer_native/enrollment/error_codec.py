"""JSON form of errors, for the pipe from the helper process to the worker."""

from typing import Any

from zlayer_native import errors
from zlayer_native.enrollment.reasons import Reason
from zlayer_native.errors import WorkerRemoved, ZLayerError

#: Attributes of an error that are sent in addition to its message and notes.
_FIELDS = ("code", "retryable", "reason")


def encode_error(error: ZLayerError) -> dict[str, Any]:
    """Return the error as JSON data. A private class becomes its nearest public base."""
    public = (kind for kind in type(error).__mro__ if getattr(errors, kind.__name__, None) is kind)
    return {
        "kind": next(public).__name__,
        "message": str(error),
        "notes": list(getattr(error, "__notes__", ())),
        "fields": {name: getattr(error, name) for name in _FIELDS if hasattr(error, name)},
    }


def decode_error(data: dict[str, Any]) -> ZLayerError:
    """Rebuild an encoded error. The reason `node_removed` becomes `WorkerRemoved`."""
    if data["fields"].get("reason") == Reason.NODE_REMOVED:
        return WorkerRemoved(data["message"])
    kind: type[ZLayerError] = getattr(errors, data["kind"])
    error = kind(data["message"])
    for name, value in data["fields"].items():
        setattr(error, name, value)
    for note in data["notes"]:
        error.add_note(note)
    return error
