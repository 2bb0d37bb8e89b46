"""Distinguishes the declarations in an application's folder from other YAML and JSON files.

A declaration with a typo or a syntax error must not be skipped, and a file of data must not stop
`apply`. So a file is judged by the keys at its top level, even if it can't be parsed.
"""

import contextlib
import difflib
import re
from pathlib import Path

#: A file that has `name` and any of these keys is a declaration, and not a `package.json` or a file
#: of variables.
_DECLARATION_KEYS = {
    "exec",
    "python",
    "attached",
    "image",
    "kind",
    "artifact",
    "needs",
    "ports",
    "vars",
    "command",
    "entrypoint",
    "health",
}
#: Similarity at which a key counts as mistyped: one wrong letter in four.
_TYPO_LIKENESS = 0.75
#: Bytes at the start of a file that are searched for keys.
_SEARCHED_BYTES = 1 << 16
_KEY = r"""["']?\b(\w{1,32})["']?[ \t]*:"""
#: A key, a bracket, or a quoted text, whose brackets do not count.
_FLOW_TOKEN = re.compile(rf"""{_KEY}|([][{{}}])|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'""")
#: Comments, and the lines that begin a YAML document.
_NO_CONTENT = re.compile(r"^[ \t]*(?:#|//|%|---).*", re.MULTILINE)


def is_declaration(keys: set[str]) -> bool:
    """Whether a file with these top-level keys is a declaration.

    Mistyped keys count too, so that a typo does not cause the file to be skipped.
    """

    def has(key: str) -> bool:
        return key in keys or bool(difflib.get_close_matches(key, keys, 1, _TYPO_LIKENESS))

    if "exec" in keys:
        return True
    return has("name") and (not keys.isdisjoint(_DECLARATION_KEYS) or has("exec") or has("image"))


def may_declare(file: str) -> bool:
    """Guess from its raw text whether a file is a declaration.

    This is for files that can't be read or parsed, or whose top level is not a mapping.
    """
    with contextlib.suppress(OSError), Path(file).open("rb") as opened:
        # Reduce UTF-16 and unusual spaces to ASCII.
        start = opened.read(_SEARCHED_BYTES).replace(b"\0", b"").decode("ascii", "ignore")
        return _has_declaration_keys(_NO_CONTENT.sub("", start).strip("\r\n"))
    return True


def _has_declaration_keys(text: str) -> bool:
    if "exec" in re.findall(_KEY, text):
        return True
    first = text.lstrip()[:1]
    if first in ("[", "-"):  # A list of data records, which may well have a name and an image.
        return False
    if first == "{":
        return is_declaration(_outer_keys(text))
    indent = re.escape(text[: len(text) - len(text.lstrip(" "))])
    keys = {*re.findall(rf"^(?:{indent}| *\t[ \t]*)?{_KEY}", text, re.MULTILINE)}
    return not keys.isdisjoint(("name", "kind")) or is_declaration(keys)


def _outer_keys(text: str) -> set[str]:
    """Return the keys of the outermost block in braces, however they are quoted."""
    keys, depth = set(), 0
    for key, bracket in _FLOW_TOKEN.findall(text):
        if bracket:
            depth += 1 if bracket in "[{" else -1
        elif key and depth == 1:
            keys.add(key)
    return keys
