"""The parts of a service's declaration that may hold secrets: variables, files, arguments, URLs."""

import functools
import re
from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any, cast

from zlayer_native.model.workload.variables import SBATCH_FACTS_PREFIX
lazy from zlayer_native.model.reporting.origins import dotted, leaves
lazy from zlayer_native.model.scalars.passwords import SEPARATOR, merge_spans, password_spans

#: The placeholders for a whole value, and for a password within a text, which may be a URL.
HIDDEN, _HIDDEN_PASSWORD = "(left out)", "(password-left-out)"

#: The user, the password and the query of a URL.
_CREDENTIALS = re.compile(r"(?<=://)[^/\s]*@|\?\S+")
_QUERY = re.compile(r"(?<=\?)\S+")
#: The keys of a list's rows that have the start of a command, and where the core cuts each.
_COMMAND_LENGTHS = {"title": 80, "command": 200}


def without_private_parts(document: Any) -> Any:
    """Copy a JSON document without the private parts of the declarations in it."""
    if isinstance(document, list | tuple):
        return [without_private_parts(item) for item in document]
    if not isinstance(document, dict):
        return document
    copy = {key: without_private_parts(value) for key, value in document.items()}
    if isinstance(copy.get("env"), dict):
        copy["env"] = dict.fromkeys(copy["env"], HIDDEN)
    if isinstance(copy.get("files"), dict):
        copy["files"] = {
            name: file if isinstance(file, dict) and "secret" in file else HIDDEN
            for name, file in copy["files"].items()
        }
    if isinstance(health := copy.get("health"), dict) and "headers" in health:
        health["headers"] = dict.fromkeys(health["headers"], HIDDEN)
    for key in ("exec", "build"):
        if isinstance(words := copy.get(key), list) and words:
            copy[key] = [program_name(words[0]), *[HIDDEN] * len(words[1:])]
    if isinstance(copy.get("args"), list):
        copy["args"] = [HIDDEN] * len(copy["args"])
    if isinstance(artifact := copy.get("artifact"), dict) and artifact.get("url"):
        artifact["url"] = _CREDENTIALS.sub("", artifact["url"])
    for key in ("requirements", "extra_requirements"):
        if isinstance(lines := copy.get(key), list):
            copy[key] = [_CREDENTIALS.sub("", line) for line in lines]
    return copy


def masked(declaration: Mapping[str, Any]) -> dict[str, Any]:
    """Copy a declaration without the values of `env` and headers, and without other passwords."""
    copy = deepcopy(dict(declaration))
    if env := copy.get("env"):
        copy["env"] = masked_env(env)
    health = copy.get("health") or {}
    if headers := health.get("headers"):
        health["headers"] = dict.fromkeys(headers, HIDDEN)
    for block, key in ((copy, "exec"), (copy, "args"), (copy, "build"), (health, "exec")):
        if words := block.get(key):
            text = "".join(SEPARATOR + word for word in words)
            block[key] = _without_passwords(text).split(SEPARATOR)[1:]
    for key in ("requirements", "extra_requirements"):
        if isinstance(lines := copy.get(key), list):
            copy[key] = [*map(_without_passwords, lines)]
    for file in copy.get("files", {}).values():
        if "text" in file:
            file["text"] = _without_passwords(file["text"])
    if url := (copy.get("artifact") or {}).get("url"):
        copy["artifact"]["url"] = _QUERY.sub(_HIDDEN_PASSWORD, _without_passwords(url))
    return copy


def masked_env(env: Mapping[str, str]) -> dict[str, str]:
    """Hide the values of variables, except what `squeue` shows of a batch script."""
    return {
        name: value if name.startswith(SBATCH_FACTS_PREFIX) else HIDDEN
        for name, value in env.items()
    }


def masked_row[Row: Mapping[str, object]](row: Row) -> Row:
    """Copy a row of a list without the passwords in the start of its command."""
    lines = {
        key: _masked_line(line, len(line) >= length)
        for key, length in _COMMAND_LENGTHS.items()
        if isinstance(line := row.get(key), str)
    }
    return cast("Row", {**row, **lines})


@functools.lru_cache(maxsize=1 << 14)
def _masked_line(line: str, is_cut: bool) -> str:
    """End a command on one line at its first password, which may itself contain spaces."""
    if is_cut and " " in line:  # A part of a URL or of a token would not be recognised.
        line = line.rpartition(" ")[0]
    closed = f"{line}'\"" if is_cut else line  # The cut may be within quotes.
    starts = [start for start, _ in password_spans(closed)]
    return line[: min(starts)] + _HIDDEN_PASSWORD if starts else line


def masked_keys(declaration: Mapping[str, Any]) -> list[str]:
    """Return the keys of a declaration that have a placeholder instead of their value."""
    return [
        dotted(path)
        for path, value in leaves(declaration)
        if isinstance(value, str) and (value == HIDDEN or _HIDDEN_PASSWORD in value)
    ]


def _without_passwords(text: str) -> str:
    """Replace the passwords that are recognised in a text with a placeholder."""
    for start, end in reversed(merge_spans([*password_spans(text)])):
        # Keep the separators of a command's words.
        separators = SEPARATOR * text.count(SEPARATOR, start, end)
        text = text[:start] + _HIDDEN_PASSWORD + separators + text[end:]
    return text


def env_values(document: Any) -> Iterator[str]:
    """Yield the values of every `env` in a JSON document."""
    if isinstance(document, dict):
        if isinstance(document.get("env"), dict):
            yield from document["env"].values()
        document = list(document.values())
    if isinstance(document, list):
        for item in document:
            yield from env_values(item)


def program_name(word: str) -> str:
    """Return the first word of `exec` without the arguments that it may have by mistake."""
    name, *arguments = word.split(maxsplit=1) or [word]
    return f"{name} (its arguments are left out)" if arguments else word
