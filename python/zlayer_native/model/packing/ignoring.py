"""The patterns of an ignore file, with git's semantics; the tests compare the two.

Libraries for this differ from git, and take exponential time for some patterns, as older versions
of git do. Here a wildcard is never tried again once the text after it has matched.
"""

import codecs
import functools
import itertools
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.system.files.decoding import UndecodableText, decode_text, wide_encoding

#: Maximum bytes of an ignore file (a hundred times a large one), and of a pattern (the longest
#: path).
_BYTES_MAX, _LINE_BYTES_MAX = 1 << 20, 4096
#: In brackets: a class, or a character that may begin a range.
_MEMBER = r"\[:([^\]]*):\]|(\\.|[^\\])(?:-(\\.|[^\]\\]))?"
_TOKEN = re.compile(rf"\*+|\[[!^]?+(?>{_MEMBER})(?:(?>(?!\])(?:{_MEMBER})))*+\]|\\?.")
_CLASSES = {
    **{"alnum": "0-9A-Za-z", "alpha": "A-Za-z", "blank": r" \t", "cntrl": r"\0-\x1f\x7f"},
    **{"digit": "0-9", "graph": "!-~", "lower": "a-z", "print": " -~", "punct": r"!-/:-@\[-`{-~"},
    **{"space": r" \t\n\r", "upper": "A-Z", "xdigit": "0-9A-Fa-f"},
}
_NEVER, _ANY_FOLDERS = "(?!)", "**"


class Patterns:
    """The lines of one ignore file. Paths are absolute, and a folder's ends with a slash.

    Args:
        folder: the folder that the patterns are relative to.
        content: contents of the ignore file.
        ignores_case: as git's `core.ignoreCase`.
    """

    def __init__(self, folder: str, content: bytes, *, ignores_case: bool = False) -> None:
        self._folder = folder
        self._flags = re.DOTALL | (re.IGNORECASE if ignores_case else 0)
        # git compares bytes. The last line that matches decides, so it comes first.
        lines = (
            line.removesuffix("\r") for line in reversed(content.decode("latin-1").split("\n"))
        )
        self._lines = [line for line in lines if line and not line.startswith("#")]

    def verdict(self, path: str) -> bool | None:
        """Return whether the last line that matches leaves a path out; None if no line matches."""
        line = self.deciding_line(path)
        return None if line is None else line[0] != "!"

    def deciding_line(self, path: str) -> str | None:
        """Return the last line that matches a path."""
        match = self._combined_pattern.fullmatch(self._text_to_match(path))
        return None if match is None else self._lines[(match.lastindex or 0) - 1]

    def has_line_against(self, path: str) -> bool:
        """Whether any line excludes a path, even if a later one includes it again."""
        return self._exclusion_pattern.fullmatch(self._text_to_match(path)) is not None

    def names_below(self, folder: str) -> bool:
        """Whether a `!` line has a path that leads into this folder."""
        return (
            self._folders_to_included.fullmatch(os.fsencode(folder[len(self._folder) :]))
            is not None
        )

    @functools.cached_property
    def _combined_pattern(self) -> re.Pattern[bytes]:
        return self._compile_alternatives([f"{_expression(line)}()" for line in self._lines])

    @functools.cached_property
    def _exclusion_pattern(self) -> re.Pattern[bytes]:
        return self._compile_alternatives(
            [_expression(line) for line in self._lines if line[0] != "!"]
        )

    @functools.cached_property
    def _folders_to_included(self) -> re.Pattern[bytes]:
        return self._compile_alternatives(
            [_folders_towards(line) for line in self._lines if line[0] == "!"]
        )

    def _compile_alternatives(self, expressions: Sequence[str]) -> re.Pattern[bytes]:
        return re.compile(("|".join(expressions) or _NEVER).encode("latin-1"), self._flags)

    def _text_to_match(self, path: str) -> bytes:
        """Return the string to match: kind, name, then path. Most patterns only test the name."""
        relative = path[len(self._folder) :].removesuffix("/")
        return os.fsencode(
            f"{'d' if path[-1] == '/' else 'f'}{relative.rpartition('/')[2]}/{relative}/"
        )


def _expression(line: str) -> str:
    """Return a line's regular expression, which matches strings from `Patterns._text_to_match`."""
    parts, is_folder = _parse(line)
    kind = "d" if is_folder else "."
    if parts[:-1] == [_ANY_FOLDERS]:
        return f"{kind}{parts[-1]}/.*"
    steps = [None if part == _ANY_FOLDERS else f"{part}/" for part in parts]
    return f"{kind}[^/]*+/{_join_expressions(steps, '(?:[^/]*+/)*')}"


def _folders_towards(line: str) -> str:
    """Return the regular expression of the folders that a line's path leads through."""
    folders = _parse(line)[0][:-1]
    fixed = [*itertools.takewhile(lambda part: part != _ANY_FOLDERS, folders)]
    rest = ".*" if 0 < len(fixed) < len(folders) else ""
    return "".join(rf"(?:{part}/|\Z)" for part in fixed) + rest


def _parse(line: str) -> tuple[list[str], bool]:
    """Return an expression for each part of a line's path, and whether only folders match."""
    bare = line.removeprefix("!").rstrip(" ")
    if line.endswith(" ") and (len(bare) - len(bare.rstrip("\\"))) % 2:
        bare += " "
    path = bare.removesuffix("/")
    parts: list[list[str]] = [[]] if "/" in path else [["**"], []]
    for token in (match[0] for match in _TOKEN.finditer(path.removeprefix("/"))):
        if token in ("[", "\\"):  # An unterminated class or escape.
            return [_NEVER], False
        if token in ("/", "\\/"):
            parts.append([])
        else:
            parts[-1].append(token)
    expressions = [
        _ANY_FOLDERS
        if len(part) == 1 and part[0].startswith("**")
        else _join_expressions([*map(_character, part)], "[^/]*")
        for part in parts
    ]
    if expressions[-1] == _ANY_FOLDERS:
        expressions.append("[^/]*")
    return expressions, path != bare


def _join_expressions(steps: Sequence[str | None], wildcard: str) -> str:
    """Join expressions, where None is the wildcard. All wildcards but the last are lazy."""
    first, *others = "".join("\n" if step is None else step for step in steps).split("\n")
    middle = "".join(f"(?>{wildcard}?{segment})" for segment in others[:-1])
    return first + middle + (wildcard + others[-1] if others else "")


def _character(token: str) -> str | None:
    """Return the expression for one character; None for stars."""
    if token[0] == "*":
        return None
    if token[0] != "[":
        return "[^/]" if token == "?" else re.escape(token[-1])  # noqa: S105 - not a password
    is_negated = token[1] in "!^"
    members = ""
    for name, first, last in re.findall(_MEMBER, token[1 + is_negated : -1]):
        if not first and name not in _CLASSES:
            return _NEVER
        ends = (first[-1:], max(first[-1:], last[-1:]))  # A backward range is its first character.
        members += "-".join(map(re.escape, ends)) if first else _CLASSES[name]
    return f"(?!/)[{'^' if is_negated else ''}{members}]"


def read_ignore_file(file: Path, warn: Callable[[str], None]) -> tuple[bytes, bool]:
    """Return an ignore file's decoded content, and whether git reads the file in the same way.

    Raises:
        ConfigError: the file is too long, or a pattern can't be decoded. Going on without that
            pattern could upload what the user has excluded.
    """
    if not os.path.isfile(file):  # noqa: PTH113 - also False in a folder that can't be entered
        return b"", True
    if file.stat().st_size > _BYTES_MAX:
        raise ConfigError(f"{file}: too long (expected at most {_BYTES_MAX} bytes)")
    written = file.read_bytes().removeprefix(codecs.BOM_UTF8)
    content = _as_utf8(file, written) if wide_encoding(written) else written
    if b"\n" not in content and b"\r" in content.rstrip(b"\r"):
        content = content.replace(b"\r", b"\n")
    if content != written and file.name != ".zlayerignore":
        warn(f"{file}:1: applied here, but git can't read it; save it as UTF-8 with LF line ends")
    if is_link := file.name == ".gitignore" and file.is_symlink():
        warn(f"{file}: applied here, but git does not follow a link; replace it with a copy")
    for number, line in enumerate(content.split(b"\n"), 1):
        is_pattern = not line.startswith(b"#")  # A comment may be in any 8-bit encoding.
        if is_pattern and len(line) > _LINE_BYTES_MAX:
            raise ConfigError(f"{file}:{number}: a pattern has at most {_LINE_BYTES_MAX} bytes")
        if b"\0" in line or (is_pattern and line.decode(errors="ignore").encode() != line):
            raise ConfigError(f"{file}:{number}: this line is not UTF-8: save the file as UTF-8")
    return content, content == written and not is_link


def _as_utf8(file: Path, written: bytes) -> bytes:
    """Convert a file in UTF-16, as Windows PowerShell writes it, or in UTF-32."""
    try:
        text = decode_text(written)
    except UndecodableText as error:
        raise ConfigError(f"{file}:{error.line}: {error}") from None
    # Lines that another shell has appended in UTF-8 decode as other characters, without an error.
    for number, line in enumerate(text.split("\n"), 1):
        if b"\n" in line.encode("utf-16"):
            raise ConfigError(f"{file}:{number}: encodings seem mixed: save the file as UTF-8")
    return text.encode()
