"""The key `requirements`: a file in the artifact, or a list."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.workload.requirements_file import ENTRIES_MAX, ENTRY_BYTES_MAX

_FORMS = "a file in the artifact, such as requirements.txt, or a list such as [fastapi, uvicorn]"


def _line(value: object) -> str:
    if not isinstance(value, str) or not value.strip() or not value.isprintable():
        raise field_error(f"got {shown(value)}", _FORMS)
    if len(value.encode()) > ENTRY_BYTES_MAX:
        raise field_error(f"{shown(value)} is too long", f"at most {ENTRY_BYTES_MAX} bytes")
    return value.strip()


def _requirements(value: object) -> str | tuple[str, ...]:
    if not isinstance(value, list | tuple):
        path = posixpath.normpath(_line(value))
        if path.startswith("/") or path.split("/")[0] in (".", ".."):
            raise field_error(f"{shown(value)} is not inside the artifact", _FORMS)
        return path
    if len(value) > ENTRIES_MAX:
        raise field_error(f"got {len(value)} entries", f"at most {ENTRIES_MAX}, or a file")
    lines = tuple(map(_line, value))
    if option := next((line for line in lines if line.startswith("-")), None):
        raise field_error(
            f"{shown(option)} is an option", "package names; put options in a requirements file"
        )
    return lines


Requirements = Annotated[str | tuple[str, ...], BeforeValidator(_requirements)]


def requirements_to_spec(declared: str | tuple[str, ...]) -> dict[str, Any]:
    """Return the core's form."""
    return {"file": declared} if isinstance(declared, str) else {"list": [*declared]}


def requirements_from_spec(spec: Mapping[str, Any]) -> Any:
    """Return the service file's form."""
    return spec["file"] if "file" in spec else spec["list"]
