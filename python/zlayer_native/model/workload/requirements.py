"""The keys of a Python environment: `requirements`, `extra_requirements` and `python_version`."""

import posixpath
import re
from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.workload.requirements_file import ENTRIES_MAX, ENTRY_BYTES_MAX

_FORMS = "a file in the artifact, such as requirements.txt, or a list such as [fastapi, uvicorn]"

_LIST = "a list of packages, such as [gunicorn]"
_RELEASE = r"[0-9]+(?:\.[0-9]+){0,2}"
_BOUND = rf"(?:(?:[<>]=?|~=) *{_RELEASE}|[=!]= *{_RELEASE}(?:\.\*)?)"
_VERSION = re.compile(rf"{_RELEASE}|{_BOUND}(?: *, *{_BOUND}){{0,7}}")


def _line(value: object, expected: str = _FORMS) -> str:
    if not isinstance(value, str) or not value.strip() or not value.isprintable():
        raise field_error(f"got {shown(value)}", expected)
    if len(value.encode()) > ENTRY_BYTES_MAX:
        raise field_error(f"{shown(value)} is too long", f"at most {ENTRY_BYTES_MAX} bytes")
    return value.strip()


def _requirements(value: object) -> str | tuple[str, ...]:
    if not isinstance(value, list | tuple):
        path = posixpath.normpath(_line(value))
        if path.startswith("/") or path.split("/")[0] in (".", ".."):
            raise field_error(f"{shown(value)} is not inside the artifact", _FORMS)
        return path
    return _packages(value, _FORMS)


def _packages(value: object, expected: str = _LIST) -> tuple[str, ...]:
    if not isinstance(value, list | tuple):
        raise field_error(f"got {shown(value)}", expected)
    if len(value) > ENTRIES_MAX:
        raise field_error(f"got {len(value)} entries", f"at most {ENTRIES_MAX}, or a file")
    lines = tuple(_line(entry, expected) for entry in value)
    if option := next((line for line in lines if line.startswith("-")), None):
        raise field_error(
            f"{shown(option)} is an option", "package names; put options in a requirements file"
        )
    return lines


def _python_version(value: object) -> str:
    # A number is refused, since 3.10 would be 3.1. In a file, it is read as text.
    expected = 'a version such as "3.12", or a range such as ">=3.12,<3.14"'
    if not _VERSION.fullmatch(version := _line(value, expected)):
        raise field_error(f"got {shown(value)}", expected)
    return version


Requirements = Annotated[str | tuple[str, ...], BeforeValidator(_requirements)]
PackageList = Annotated[tuple[str, ...], BeforeValidator(_packages)]
PythonVersion = Annotated[str, BeforeValidator(_python_version)]


def requirements_to_spec(declared: str | tuple[str, ...]) -> dict[str, Any]:
    """Return the core's form."""
    return {"file": declared} if isinstance(declared, str) else {"list": [*declared]}


def requirements_from_spec(spec: Mapping[str, Any]) -> Any:
    """Return the service file's form."""
    return spec["file"] if "file" in spec else spec["list"]
