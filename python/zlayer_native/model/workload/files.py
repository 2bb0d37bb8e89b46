"""The keys `files` and `env_from_secret`. The core has the same limits."""

import base64
import os
import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator
from pydantic_core import PydanticCustomError

from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.scalars import labels, units

#: Maximum total bytes of a service's files, not counting secrets.
CONTENT_BYTES_MAX = 48 << 10
TOO_LARGE = f"at most {CONTENT_BYTES_MAX >> 10} KiB in all: put large files in the artifact"
_ITEMS_MAX = 64
_FILE_NAME = re.compile(r"(?!\.\.?$)[A-Za-z0-9_.-]{1,128}")
_VARIABLE = re.compile(r"[A-Za-z0-9_]{1,128}")
_FORMS = "one of {from: PATH}, {secret: NAME}, {text: …} and {base64: …}"

type Files = Mapping[str, Mapping[str, str]]


def _file_name(value: object) -> str:
    if not isinstance(value, str) or not _FILE_NAME.fullmatch(value):
        expected = "a file name of letters, digits, '_', '-' and '.', without a folder"
        raise field_error(f"got {shown(value)}", expected)
    return str(value)


def _variable(value: object) -> str:
    if not isinstance(value, str) or not _VARIABLE.fullmatch(value):
        raise field_error(f"got {shown(value)}", "a variable's name: letters, digits and '_'")
    return str(value)


def _secret_name(value: object) -> str:
    # Not quoted: it may be the secret's value.
    if not isinstance(value, str) or not labels.is_name(value):
        raise field_error("this is not the name of a secret", labels.NAME_EXPECTED)
    return str(value)


def _source_with_mode(value: object) -> dict[str, str]:
    if not isinstance(value, Mapping) or "mode" not in value:
        return _placed_source(value)
    try:
        mode = units.mode_text(units.mode(value["mode"]))
    except ValueError:
        expected = "octal digits as text, such as '555'"
        raise field_error(f"mode is {shown(value['mode'])}", expected) from None
    source = _placed_source({key: item for key, item in value.items() if key != "mode"})
    return source | {"mode": mode}


def _placed_source(value: object) -> dict[str, str]:
    if not isinstance(value, Mapping) or "at" not in value:
        return _source(value)
    at = os.fspath(at) if isinstance(at := value["at"], os.PathLike) else at
    parts = [part for part in str(at).split("/") if part not in ("", ".")]
    is_plain = isinstance(at, str) and at.isprintable() and ".." not in parts
    if not (is_plain and parts and at.startswith("/") and not at.endswith("/")):
        raise field_error(f"at is {shown(at)}", "the absolute path of a file, without '..'")
    source = _source({key: item for key, item in value.items() if key != "at"})
    return source | {"at": "/" + "/".join(parts)}


def _source(value: object) -> dict[str, str]:
    if not isinstance(value, Mapping) or len(value) != 1:
        raise field_error("it must name exactly one source", _FORMS)
    ((form, text),) = value.items()
    if form == "secret":
        return {"secret": _secret_name(text)}
    if form not in ("from", "text", "base64"):
        raise field_error(f"unknown key {shown(form)}", _FORMS)
    text = os.fspath(text) if isinstance(text, os.PathLike) else text
    if not isinstance(text, str) or (form == "from" and not (text and text.isprintable())):
        raise field_error(f"{form} is not {'a path' if form == 'from' else 'text'}", _FORMS)
    source = {str(form): str(text)}
    try:
        inline_content(source)
    except ValueError:
        raise field_error(f"this is not valid {form}", _FORMS) from None
    return source


FileName = Annotated[str, BeforeValidator(_file_name)]
FileSource = Annotated[dict[str, str], BeforeValidator(_source_with_mode)]
SecretName = Annotated[str, BeforeValidator(_secret_name)]
SecretVariable = Annotated[str, BeforeValidator(_variable)]


def inline_content(source: Mapping[str, str]) -> bytes:
    """Return a source's inline content."""
    if "base64" in source:
        return base64.b64decode(source["base64"], validate=True)
    return source.get("text", "").encode()


def content_bytes(files: Files) -> int:
    """Return the total size of the inline contents."""
    return sum(len(inline_content(source)) for source in files.values())


def source_of(content: bytes) -> dict[str, str]:
    """Return an inline source for a file's bytes: text if possible, otherwise base64."""
    try:
        if "\0" not in (text := content.decode()):
            return {"text": text}
    except UnicodeDecodeError:
        pass
    return {"base64": base64.b64encode(content).decode()}


def file_errors(
    env: Mapping[str, str], variables: Mapping[str, str], files: Files
) -> Iterator[tuple[Path, PydanticCustomError]]:
    """Yield the errors of `env_from_secret` and `files` that span several entries."""
    for key, count in (("env_from_secret", len(variables)), ("files", len(files))):
        if count > _ITEMS_MAX:
            yield (key,), field_error(f"it has {count} entries", f"at most {_ITEMS_MAX}")
    for name in variables:
        if name in env:
            yield ("env_from_secret", name), field_error("is also set in env", "only one of them")
    if (size := content_bytes(files)) > CONTENT_BYTES_MAX:
        yield ("files",), field_error(f"they have {size} bytes", TOO_LARGE)


def check_resolved(files: Files) -> None:
    """Reject a local path, which only `apply` replaces with the file's content.

    Raises:
        ConfigError: a file still has a local path; the message names it.
    """
    for name, source in files.items():
        if "from" in source:
            raise ConfigError(
                f"files.{name}: a server can't read a path on the caller's machine:"
                " give the content as text or base64"
            )


def files_to_spec(files: Files) -> dict[str, Any]:
    """Return the core's fields `files`, `files_at` and `files_mode`; raises as `check_resolved`."""
    check_resolved(files)
    sources = {
        name: {"secret": source["secret"]}
        if "secret" in source
        else {"content": base64.b64encode(inline_content(source)).decode()}
        for name, source in sorted(files.items())
    }
    places = {name: source["at"] for name, source in sorted(files.items()) if "at" in source}
    modes = {name: units.mode(file["mode"]) for name, file in files.items() if "mode" in file}
    fields = {"files_at": places, "files_mode": modes}
    return {"files": sources} | {key: value for key, value in fields.items() if value}


def files_from_spec(spec: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the `files` of a spec in the service file's form."""
    files = {
        name: dict(file) if "secret" in file else source_of(base64.b64decode(file["content"]))
        for name, file in sorted(spec.get("files", {}).items())
    }
    for name, at in spec.get("files_at", {}).items():
        files[name]["at"] = at
    for name, mode in spec.get("files_mode", {}).items():
        files[name]["mode"] = units.mode_text(mode)
    return files
