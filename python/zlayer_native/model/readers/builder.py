"""Builds plain data from a reader's events, within limits; records origins and duplicate keys."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from zlayer_native.model.reporting.origins import Origin, Path, UntypedText
from zlayer_native.model.reporting.problems import PROBLEMS_MAX, ConfigProblem, SyntaxProblem

#: Maximum bytes of a file or a variable.
SOURCE_BYTES_MAX = 1024 * 1024
#: Maximum nesting of blocks and lists.
DEPTH_MAX = 32
#: Maximum values in one source. A thousand static peers with a dozen labels each fit.
VALUES_MAX = 20_000
#: Maximum characters of a number. Longer ones take quadratic time to parse, and no key needs them.
NUMBER_CHARACTERS_MAX = 400

#: Key of every map of labels.
_LABELS = "labels"


@dataclass(slots=True)
class _Frame:
    """A block or list that is being read. If `detached`, its key is a duplicate: it is dropped."""

    container: dict[str, Any] | list[Any]
    path: Path
    detached: bool
    key: str | None = None
    line: int = 0  # Line of the key.


class Builder:
    """A consumer of events in the order of the text; `value` is the result.

    Args:
        origin: the origin of a line.
        root: the path of the whole text in the document.
    """

    def __init__(self, origin: Callable[[int], Origin], root: Path = ()) -> None:
        self.value: Any = None
        self.origins: dict[Path, Origin] = {}
        self.problems: list[ConfigProblem] = []
        self._origin = origin
        self._last: Origin | None = None
        self._root = root
        self._frames: list[_Frame] = []
        self._values = 0

    @property
    def wants_key(self) -> bool:
        """Whether the next event must be a key of the open block."""
        frame = self._frames[-1] if self._frames else None
        return frame is not None and isinstance(frame.container, dict) and frame.key is None

    def key(self, key: str, line: int) -> None:
        """Set the key of the next value."""
        frame = self._frames[-1]
        frame.key, frame.line = key, line
        assert isinstance(frame.container, dict)  # noqa: S101 - the readers ask `wants_key`
        if key in frame.container:
            first = self.origins.get((*frame.path, key))
            where = f", first in line {first.line}" if first and first.line else ""
            self.add_problem("given twice" + where, line, expected="each key once")

    def scalar(self, value: object, line: int, *, written: str = "") -> None:
        """Add a scalar value.

        Args:
            value: the value.
            line: its line.
            written: the text of a number or boolean; a label's value becomes this text, so that
                all formats agree on it.
        """
        self._put(UntypedText(written) if written and self._is_label() else value, line)

    def open(self, container: dict[str, Any] | list[Any], line: int) -> None:
        """Open an empty block or list, which the next events fill until `close`.

        Raises:
            SyntaxProblem: too deep.
        """
        if len(self._frames) >= DEPTH_MAX:
            raise SyntaxProblem(f"nested deeper than {DEPTH_MAX}", line=line)
        path, detached = self._put(container, line)
        self._frames.append(_Frame(container, path, detached))

    def close(self) -> None:
        """Close the innermost block or list."""
        self._frames.pop()

    def add_problem(
        self, text: str, line: int, *, expected: str = "", unread: bool = False
    ) -> None:
        """Record a problem with the next value, or with its key.

        Args:
            text: what is wrong.
            line: line of the problem.
            expected: what would be right.
            unread: the value could not be read as written.

        Raises:
            SyntaxProblem: there are more problems than a report shows.
        """
        if len(self.problems) >= PROBLEMS_MAX:
            raise SyntaxProblem("too many problems to report", line=line)
        path = self._next_path()
        origin = self._origin_at(line)
        self.problems.append(ConfigProblem(path, text, expected, origin=origin, unread=unread))

    def _put(self, value: object, line: int) -> tuple[Path, bool]:
        self._values += 1
        if self._values > VALUES_MAX:
            raise SyntaxProblem(f"more than {VALUES_MAX} values", line=line)
        path = self._next_path()
        if not self._frames:
            self.value = value
            self.origins[path] = self._origin_at(line)
            return path, False
        frame = self._frames[-1]
        detached = frame.detached
        if isinstance(frame.container, list):
            frame.container.append(value)
        else:
            key, frame.key = str(frame.key), None
            line = frame.line  # A block begins where its key is, not where its first key is.
            detached = detached or key in frame.container
            if not detached:
                frame.container[key] = value
        if not detached:
            self.origins[path] = self._origin_at(line)
        return path, detached

    def _is_label(self) -> bool:
        """Whether the next value is the value of a label."""
        return self._next_path()[-2:-1] == (_LABELS,)

    def _next_path(self) -> Path:
        if not self._frames:
            return self._root
        frame = self._frames[-1]
        if isinstance(frame.container, list):
            return (*frame.path, len(frame.container))
        return frame.path if frame.key is None else (*frame.path, frame.key)

    def _origin_at(self, line: int) -> Origin:
        if self._last is None or self._last.line != line:
            self._last = self._origin(line)
        return self._last
