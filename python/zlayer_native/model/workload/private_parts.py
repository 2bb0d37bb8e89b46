"""The parts of a service's declaration that may hold secrets: variables, files, arguments, URLs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

HIDDEN = "(left out)"

#: The user, the password and the query of a URL.
_CREDENTIALS = re.compile(r"(?<=://)[^/\s]*@|\?\S+")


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
