"""The key `artifact`: a local path, a URL, or a file that the servers already store."""

import os
import re
from typing import Annotated, Any, Self
from urllib.parse import unquote, urlsplit

from pydantic import BeforeValidator, model_validator

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.file_names import is_file_name
from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import whole
from zlayer_native.model.workload.blocks import Block

SHA256 = re.compile(r"[0-9a-f]{64}")
#: The same limit as in the core.
_TEXT_BYTES_MAX = 4096
_FORMS = "a path such as ./app, or {url: …, sha256: …}"
LOCAL_PATH = (
    "a server can't read a path on the caller's machine: upload the file with"
    " PUT /api/v1/artifacts/SHA256, and give its sha256, size and name"
)


def _line(value: object, expected: str) -> str:
    text = os.fspath(value) if isinstance(value, os.PathLike) else value
    is_line = isinstance(text, str) and text and text.isprintable()
    if not is_line or len(str(text).encode()) > _TEXT_BYTES_MAX:
        raise field_error(f"got {shown(value)}", expected)
    return str(text)


def _path(value: object) -> str:
    text = _line(value, _FORMS)
    if "://" in text:
        raise field_error("a URL needs the file's hash", "{url: …, sha256: …}")
    return text


def _url(value: object) -> str:
    expected = "an http or https URL"
    text = _line(value, expected)
    try:
        parts = urlsplit(text)
    except ValueError:
        raise field_error("is not a URL", expected) from None
    if not text.startswith(("http://", "https://")) or not parts.hostname or " " in text:
        raise field_error(f"got {shown(value)}", expected)
    return text


def _sha256(value: object) -> str:
    expected = "64 hexadecimal digits, as sha256sum prints them"
    text = _line(value, expected).lower().removeprefix("sha256:")
    if not SHA256.fullmatch(text):
        raise field_error(f"got {shown(value)}", expected)
    return text


def _name(value: object) -> str:
    expected = "a file name such as app.tar.gz"
    text = _line(value, expected)
    if not is_file_name(text):
        raise field_error(f"got {shown(value)}", expected)
    return text


class Artifact(Block):
    """The file or folder that holds the program. A string is shorthand for `path`.

    Attributes:
        path: a folder, file, wheel or archive on the machine that applies the service. `apply`
            uploads it, and replaces this key with `sha256`, `size` and `name`.
        url: where workers download the file.
        sha256: SHA-256 of the file.
        size: size in bytes of a file that the servers store.
        name: file name, whose suffix says how to unpack it; defaults to the end of the URL's path.
    """

    path: Annotated[str, BeforeValidator(_path)] | None = None
    url: Annotated[str, BeforeValidator(_url)] | None = None
    sha256: Annotated[str, BeforeValidator(_sha256)] | None = None
    size: Annotated[int, whole(0, 2**53 - 1)] | None = None
    name: Annotated[str, BeforeValidator(_name)] | None = None

    @property
    def file_name(self) -> str:
        """The name, or the last part of the URL's path."""
        return self.name or unquote(urlsplit(self.url or "").path.rpartition("/")[2])

    @model_validator(mode="after")
    def _has_one_form(self) -> Self:
        required: tuple[str, ...]
        if self.path is not None:
            form, required, forbidden = "path", (), ["url", "sha256", "size", "name"]
        elif self.url is not None:
            form, required, forbidden = "url", ("sha256",), ["size"]
            required += () if is_file_name(self.file_name) else ("name",)
        elif self.sha256 is not None:
            form, required, forbidden = "sha256", ("size", "name"), []
        else:
            raise field_error("it has no file name", _FORMS)
        errors = [
            ((key,), field_error("missing", f"a value: this {form} needs it"))
            for key in required
            if getattr(self, key) is None
        ] + [
            ((key,), field_error(f"can't be combined with {form}", _FORMS))
            for key in forbidden
            if getattr(self, key) is not None
        ]
        if errors:
            raise field_errors(list(errors))
        return self


def from_text(value: object) -> object:
    """Read a string as shorthand for `path`."""
    return {"path": _path(value)} if isinstance(value, str | os.PathLike) else value


def artifact_to_spec(artifact: Artifact) -> dict[str, Any]:
    """Return the core's form.

    Raises:
        ConfigError: it is a path, which only `apply` turns into a hash.
    """
    if artifact.path is not None:
        raise ConfigError(f"artifact: {LOCAL_PATH}")
    spec = {"sha256": artifact.sha256, "size": artifact.size or 0, "name": artifact.file_name}
    return spec | ({"url": artifact.url} if artifact.url else {})


def artifact_from_spec(spec: dict[str, Any]) -> dict[str, Any]:
    """Return the service file's form."""
    keys = ("url", "sha256", "name") if spec.get("url") else ("sha256", "size", "name")
    return {key: spec[key] for key in keys}
