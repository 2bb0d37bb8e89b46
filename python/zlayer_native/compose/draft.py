"""A Compose service that is being converted, and the notes about the conversion."""

import os
import re
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, cast, overload

from zlayer_native.client.generated import documents as api
from zlayer_native.compose.document import Document, File, Volume


class Notes:
    """Notes on keys that were changed or omitted. Services with the same note share a line."""

    def __init__(self) -> None:
        self._subjects: dict[tuple[str, str], dict[str, None]] = {}

    def add(self, key: str, subject: str, text: str) -> None:
        """Add a note about a Compose key; `subject` names the service or volume, if any."""
        self._subjects.setdefault((key, text), {})[subject] = None

    def lines(self) -> list[str]:
        """Return one line for each note, in the order of their keys."""
        return [
            f"{key} ({', '.join(subjects)}): {text}" if any(subjects) else f"{key}: {text}"
            for (key, text), subjects in sorted(self._subjects.items(), key=lambda item: item[0][0])
        ]


@dataclass
class Draft:
    """One service of Compose.

    Attributes:
        left: its Compose keys that have not been converted yet.
        document: the service or job that it becomes.
        settings: the texts of its mounted files, by their paths in the container.
        store_port: the usual port of the data store that it runs, if it runs one.
        hosts: the services that its variables, commands and files name as hosts.
        is_kind_chosen: whether the user has said that it keeps running.
    """

    name: str
    left: dict[str, Any]
    notes: Notes
    document: Document
    settings: dict[str, str] = field(default_factory=dict)
    store_port: int | None = None
    hosts: set[str] = field(default_factory=set)
    is_kind_chosen: bool = False

    @property
    def is_job(self) -> bool:
        """Whether it runs once."""
        return self.document.get("kind") == "job"

    @property
    def networks(self) -> set[str]:
        """The names of its private networks."""
        names = self.document.get("network", ())
        return {names} if isinstance(names, str) else {*names}

    def peek(self, path: str) -> Any:
        """Return the value of a key such as `deploy.replicas`; None if it is not set."""
        value: Any = self.left
        for key in path.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return value

    def take(self, path: str) -> Any:
        """Like `peek`, and remove the key to mark it as converted."""
        above, _, key = path.rpartition(".")
        block = self.peek(above) if above else self.left
        return block.pop(key, None) if isinstance(block, dict) else None

    def take_links(self) -> list[tuple[str, str]]:
        """Remove `links`, and return its (service, alias) pairs. An alias may be empty."""
        return [link.partition(":")[::2] for link in self.take("links") or []]

    @overload
    def block(self, key: Literal["env", "env_from_secret"]) -> dict[str, str]: ...
    @overload
    def block(self, key: Literal["files"]) -> dict[str, File]: ...
    @overload
    def block(self, key: Literal["mounts"]) -> dict[str, api.Mount | str]: ...
    @overload
    def block(self, key: Literal["volumes"]) -> dict[str, Volume]: ...
    @overload
    def block(self, key: Literal["ports"]) -> dict[str, int]: ...
    @overload
    def block(self, key: Literal["backoff"]) -> api.Backoff: ...
    @overload
    def block(self, key: Literal["disconnect"]) -> api.Disconnect: ...
    @overload
    def block(self, key: Literal["health"]) -> api.Health: ...
    @overload
    def block(self, key: Literal["logs"]) -> api.Logs: ...
    @overload
    def block(self, key: Literal["place"]) -> api.Place: ...
    @overload
    def block(self, key: Literal["resources"]) -> api.Resources: ...
    @overload
    def block(self, key: Literal["restart"]) -> api.Restart: ...
    @overload
    def block(self, key: Literal["stop"]) -> api.Stop: ...
    @overload
    def block(self, key: Literal["update"]) -> api.Update: ...
    def block(self, key: str) -> Any:
        """Return or create a mapping in `document`. If it stays empty, the output omits it."""
        return cast("dict[str, Any]", self.document).setdefault(key, {})

    def commands(self) -> dict[str, list[str]]:
        """Return the word lists in `document`, by the Compose key that they come from."""
        commands = {
            "command": self.document.get("args"),
            "entrypoint": self.document.get("exec"),
            "healthcheck.test": self.block("health").get("exec"),
        }
        return {key: words for key, words in commands.items() if words}

    def note(self, key: str, text: str) -> None:
        """Add a note about one of this service's keys."""
        self.notes.add(key, self.name, text)


def free_name(preferred: str, taken: Collection[str], *, signs: str = "_-") -> str:
    """Return a valid name based on `preferred` that is not in `taken`.

    `signs` are the characters that it may contain besides letters and digits.
    """
    name = re.sub(rf"[^A-Za-z0-9{signs}]+|\.\.+", "-", preferred)[-58:].strip("_.-") or "data"
    numbered = (f"{name}-{number}" for number in range(2, len(taken) + 3))
    return next(item for item in (name, *numbered) if item not in taken)


def path_text(path: Path, beside: Path | None) -> str:
    """Return a local path for the output: relative to the folder `beside`, or else absolute."""
    if beside is None or beside.anchor != path.anchor:
        return str(path)
    return Path(os.path.relpath(path.resolve(), beside.resolve())).as_posix()
