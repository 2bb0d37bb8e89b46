"""Reading of a file in any of the formats, with limits on its kind, size and characters."""

import functools
import os
import pathlib
import re
import stat
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX, Builder
from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.problems import ConfigProblem, SyntaxProblem, is_null, shown
from zlayer_native.model.reporting.redaction import shown_path
from zlayer_native.system.files.decoding import UndecodableText, decode_text, wide_encoding
from zlayer_native.system.files.open_flags import BINARY, CLOEXEC, NOCTTY, NONBLOCK
from zlayer_native.system.readiness import is_readable
lazy from zlayer_native.model.readers.json_source import read_json
lazy from zlayer_native.model.readers.toml_source import read_toml
lazy from zlayer_native.model.readers.yaml_source import read_yaml

type Format = Literal["yaml", "toml", "json"]

_EXTENSIONS: dict[str, Format] = {
    ".yaml": "yaml",
    ".yml": "yaml",
    ".toml": "toml",
    ".json": "json",
}
#: Seconds to wait for the writer of a pipe, which may have to query another machine first.
STREAM_SECS = 10.0
#: The path that means standard input.
_STDIN = "-"
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x0c\x0e-\x1f\x7f-\x9f\ufeff\ufffe\uffff]")
_JSON_STARTS = re.compile(r"\s*\{\s*[\"}]")
_TOML_STARTS = re.compile(r"(?:[ \t]*(?:#[^\n]*)?\r?\n)*[ \t]*(?:\[|[\w.\"'-]+[ \t]*=)")


@dataclass(slots=True)
class Source:
    """Contents of a file, as far as it could be read.

    Attributes:
        layer: the values, with their origins.
        problems: what is wrong.
        broken: the file could not be read to its end.
    """

    layer: Layer = field(default_factory=Layer)
    problems: list[ConfigProblem] = field(default_factory=list)
    broken: bool = False


def read_file(path: pathlib.Path | str) -> Source:
    """Read YAML, TOML or JSON: by the file's extension, or else by its content.

    The file may be a pipe, such as `/dev/fd/63`; `-` is standard input.

    Never raises: errors are in the source's `problems`.
    """
    path = os.fspath(path)
    name = "standard input" if path == _STDIN else shown_path(path)
    builder = Builder(functools.partial(Origin, "file", name))
    text = ""
    try:
        text = _text(_content(path))
        _reader(_format(path, text))(text, builder)
    except SyntaxProblem as problem:
        origin = Origin("file", name, problem.line)
        config_problem = ConfigProblem((), problem.text, problem.remedy(text), origin=origin)
        return Source(problems=[*builder.problems, config_problem], broken=True)
    root = builder.value
    if root is None or is_null(root):  # An empty file, or one of comments.
        return Source(problems=builder.problems)
    if not isinstance(root, dict):
        config_problem = ConfigProblem(
            (), f"got {shown(root)}", "a block of keys", origin=builder.origins[()]
        )
        return Source(problems=[*builder.problems, config_problem], broken=True)
    return Source(Layer(root, builder.origins), builder.problems)


def _content(path: str) -> bytes:
    try:
        # O_NONBLOCK, so that opening a pipe does not wait for its writer. Only the read waits, with
        # a timeout.
        flags = os.O_RDONLY | CLOEXEC | NONBLOCK | NOCTTY | BINARY
        descriptor = os.dup(sys.stdin.fileno()) if path == _STDIN else os.open(path, flags)
    except (OSError, ValueError, AttributeError) as error:
        reason = error.strerror if isinstance(error, OSError) else None
        if path == _STDIN:
            reason = reason or "there is no standard input"
        raise SyntaxProblem(f"can't be opened: {reason or 'not a valid file name'}") from None
    try:
        mode = os.fstat(descriptor).st_mode
        if not (stat.S_ISREG(mode) or stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)):
            raise SyntaxProblem(f"is {_kind(descriptor, mode)}", expected="a file or a pipe")
        # Windows can't wait for a pipe, except by reading it.
        content = _read(descriptor, is_stream=not stat.S_ISREG(mode) and sys.platform != "win32")
    except OSError as error:
        raise SyntaxProblem(f"can't be read: {error.strerror}") from None
    finally:
        os.close(descriptor)
    if len(content) > SOURCE_BYTES_MAX:
        raise SyntaxProblem("too long", expected=f"at most {SOURCE_BYTES_MAX} bytes")
    return content


def _read(descriptor: int, *, is_stream: bool) -> bytes:
    """Read to the end, but at most one byte over the limit, and a stream only until a timeout."""
    deadline = time.monotonic() + STREAM_SECS
    content = bytearray()
    while len(content) <= SOURCE_BYTES_MAX:
        if is_stream and not is_readable(descriptor, max(0.0, deadline - time.monotonic())):
            raise SyntaxProblem(
                "is a pipe whose writer did not finish in time",
                expected=f"its end within {STREAM_SECS:g} s",
            )
        try:
            part = os.read(descriptor, SOURCE_BYTES_MAX + 1 - len(content))
        except BlockingIOError:
            continue  # Another reader was faster.
        if not part:
            break
        content += part
    return bytes(content)


def _kind(descriptor: int, mode: int) -> str:
    if stat.S_ISDIR(mode):
        return "a folder"
    return "a terminal" if os.isatty(descriptor) else "a device"


def _text(content: bytes) -> str:
    if encoding := wide_encoding(content):
        raise SyntaxProblem(encoding, line=1, expected="UTF-8")
    try:
        text = decode_text(content)
    except UndecodableText as error:
        raise SyntaxProblem(str(error), line=error.line) from None
    control = _CONTROL.search(text)
    if control:
        line = text.count("\n", 0, control.start()) + 1
        raise SyntaxProblem(
            f"unexpected character U+{ord(control[0]):04X}", line=line, expected="text"
        )
    return text


def _format(path: str, text: str) -> Format:
    by_name = _EXTENSIONS.get(pathlib.PurePath(path).suffix.lower())
    if by_name is not None:
        return by_name
    if _JSON_STARTS.match(text):
        return "json"
    return "toml" if _TOML_STARTS.match(text) else "yaml"


def _reader(format_: Format) -> Callable[[str, Builder], None]:
    # Imported on demand: importing YAML alone adds a third to the import time.
    if format_ == "json":
        return read_json
    if format_ == "toml":
        return read_toml
    return read_yaml
