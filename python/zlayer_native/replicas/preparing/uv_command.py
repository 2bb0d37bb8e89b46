"""Runs uv as the replica's user and masks secrets in its output. Runs in the helper process."""

import contextlib
import os
import re
import subprocess
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, TextIO
from urllib.parse import quote

from zlayer_native._bridge import syscalls
from zlayer_native.replicas.preparing import trees
from zlayer_native.replicas.preparing.failure import Blame, Failure
from zlayer_native.replicas.preparing.uv_errors import failure_of, is_error

_LINE_CHARACTERS_MAX = 8192
_LINES_KEPT = 200
_USER_AND_PASSWORD = re.compile(r"(?<=://)[^/\s]+(?=@)")
#: uv's misleading warning about requirements-file options that we pass to it in another way.
_MISLEADING_WARNING = re.compile(
    r"Ignoring unsupported option.*`--(pre|trusted-host|require-hashes)\b(?!-)"
)
_POSITION = re.compile(r"`([^`]+)` at position (\d+)")


class Uv:
    """Runs uv commands.

    Args:
        program: path of the uv executable.
        ids: `uid`, `gid` and `groups` of the replica; None for this process's own.
        output: receives each line of uv's messages.
        secrets: values that must not be shown.

    Attributes:
        variables: environment for subsequent commands.
        workdir: working directory for subsequent commands.
        shown: the last failure, if its messages were passed to `output`.
        texts: contents of requirements files by path, used to find the line number of an error.
    """

    def __init__(
        self,
        program: str,
        ids: Mapping[str, Any] | None,
        output: Callable[[str], None],
        secrets: Iterable[str],
    ) -> None:
        self._program, self._ids, self._output = program, ids, output
        self._as_user: dict[str, Any] = {}
        if ids is not None:
            self._as_user = {"user": ids["uid"], "group": ids["gid"], "extra_groups": ids["groups"]}
        hidden = {part for value in secrets for part in value.split()}
        hidden |= {secret.split(":")[-1] for secret in _USER_AND_PASSWORD.findall(" ".join(hidden))}
        hidden |= {
            quote(secret, safe=safe) for secret in hidden for safe in ("", "/@:!$&'()*+,;=%")
        }
        self._hidden = sorted(filter(None, hidden), key=len, reverse=True)
        self.variables: dict[str, str] = {}
        self.workdir = Path("/")
        self.shown: Failure | None = None
        self.texts: Mapping[str, str] = {}

    def run(
        self,
        *arguments: str,
        given: Iterable[str] = (),
        blame: Blame = "version",
        silent: bool = False,
        variables: Mapping[str, str] | None = None,
        workdir: Path | None = None,
    ) -> str:
        """Run a command, and return its standard output.

        Args:
            arguments: uv's arguments. They appear in the process list, so must not contain a
                password.
            given: lines for its standard input.
            blame: what to blame for a failure, unless uv's message indicates another cause.
            silent: don't pass its messages to `output`.
            variables: overrides `self.variables`.
            workdir: overrides `self.workdir`.
        """
        lines: deque[str] = deque(maxlen=_LINES_KEPT)
        # A compiler's long output may push out the line that names the package.
        headline = ""
        # Standard input and output are kept in memory, since either may contain a password.
        with _open_memory_file() as stdin, _open_memory_file() as stdout:
            stdin.writelines(f"{line}\n" for line in given)
            stdin.seek(0)
            try:
                with trees.entered(workdir or self.workdir, self._ids) as entered:
                    child = subprocess.Popen(  # noqa: S603 - uv, without a shell
                        [self._program, *arguments],
                        cwd=entered,
                        env=variables or self.variables,
                        stdin=stdin,
                        stdout=stdout,
                        stderr=subprocess.PIPE,
                        encoding="utf-8",
                        errors="replace",
                        **self._as_user,
                    )
            except PermissionError:
                message = f"the replica's user can't run {self._program}"
                raise Failure(message, "unsupported") from None
            with child:
                while child.stderr and (line := child.stderr.readline(_LINE_CHARACTERS_MAX)):
                    if not _MISLEADING_WARNING.search(line):
                        lines.append(self._redact(line))
                        headline = headline or (lines[-1] if is_error(line) else "")
                        if not silent:
                            self._output(lines[-1])
            if child.returncode < 0:
                raise Failure(f"uv was killed by signal {-child.returncode}", "node")
            if child.returncode:
                failure = failure_of([*lines] if headline in lines else [headline, *lines], blame)
                self.shown = None if silent else failure
                raise failure
            stdout.seek(0)
            return stdout.read()

    def attempt(self, *arguments: str, **options: Any) -> str | None:
        """Like `run`, but silent, and return None on failure."""
        with contextlib.suppress(Failure):
            return self.run(*arguments, silent=True, **options)
        return None

    def run_cached(self, *arguments: str, **options: Any) -> str:
        """Like `run`, but try offline first, in case uv's cache has everything."""
        output = self.attempt("--offline", *arguments, **options)
        return self.run(*arguments, **options) if output is None else output

    def _redact(self, line: str) -> str:
        line = _USER_AND_PASSWORD.sub("****", _POSITION.sub(self._position_to_line, line))
        for secret in self._hidden:
            line = line.replace(secret, "****")
        return line

    def _position_to_line(self, match: re.Match[str]) -> str:
        if (text := self.texts.get(os.path.normpath(match[1]))) is None:
            return match[0]
        number = text.encode()[: int(match[2])].count(b"\n") + 1
        return f"{match[1]}, line {number}"


def _open_memory_file() -> TextIO:
    return os.fdopen(syscalls.memfd_create("uv"), "w+", encoding="utf-8", errors="surrogateescape")
