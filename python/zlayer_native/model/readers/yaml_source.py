"""YAML reader: anchors, aliases and merge keys within a limit; no tags, no duplicate keys.

PyYAML's parser gives events, and those are built into plain data here: its loader would expand
aliases without a limit, keep the last of two duplicate keys, recurse, and read `no` as a boolean.
"""

from dataclasses import dataclass
from typing import Any

import yaml

from zlayer_native.model.readers.builder import Builder
from zlayer_native.model.reporting.origins import UntypedText
from zlayer_native.model.reporting.problems import SyntaxProblem, shown

_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_MERGE = "<<"

#: Maximum characters that the aliases of one file may expand to: enough for 1,000 services that
#: each repeat 4 kB, and read in about a second.
EXPANSION_MAX = 4 * 1024 * 1024
#: Cost of each copied value in addition to its text.
_VALUE_COST = 40


@dataclass(slots=True)
class Expansion:
    """The remaining budget for expanding aliases, shared by the documents of one file."""

    left: int = EXPANSION_MAX


@dataclass(slots=True)
class _OpenContainer:
    """A block or list that is still open."""

    container: dict[str, Any] | list[Any]
    anchor: str | None
    #: Line of its merge key; 0 without one.
    merge_line: int = 0


def read_yaml(text: str, builder: Builder, expansion: Expansion | None = None) -> None:
    """Read one document into the builder. A plain scalar becomes `UntypedText`.

    Raises:
        SyntaxProblem: the text has a syntax error.
    """
    reader = _Reader(builder, expansion or Expansion())
    try:
        for event in yaml.parse(text, Loader=_LOADER):
            reader.handle_event(event)
    except yaml.MarkedYAMLError as error:
        raise _syntax_problem(error, text) from None
    except yaml.YAMLError as error:  # From PyYAML's reader: a character that YAML forbids.
        raise SyntaxProblem(" ".join(str(error).split())) from None


class _Reader:
    """Passes the parser's events to a builder, with aliases and merge keys expanded."""

    def __init__(self, builder: Builder, expansion: Expansion) -> None:
        self._builder = builder
        self._expansion = expansion
        self._open: list[_OpenContainer] = []
        #: The value of each anchor. A value is added only once it is complete, so that it can't
        #: contain an alias of itself.
        self._anchors: dict[str, object] = {}

    def handle_event(self, event: Any) -> None:
        line = event.start_mark.line + 1
        if isinstance(event, yaml.DocumentStartEvent) and self._builder.value is not None:
            raise SyntaxProblem("found a second document", line=line, expected="one document")
        if isinstance(event, yaml.AliasEvent):
            self._alias(str(event.anchor), line)
        elif isinstance(event, yaml.ScalarEvent):
            self._scalar(event, line)
        elif isinstance(event, yaml.MappingStartEvent | yaml.SequenceStartEvent):
            self._begin(event, line)
        elif isinstance(event, yaml.MappingEndEvent | yaml.SequenceEndEvent):
            self._end()

    def _scalar(self, event: Any, line: int) -> None:
        value = event.value if event.style else UntypedText(event.value)
        if event.anchor is not None:
            self._anchors[event.anchor] = value
        if not self._builder.wants_key:
            self._refuse_tag(event, line)
            self._builder.scalar(value, line)
            return
        if isinstance(value, UntypedText) and value == _MERGE:
            if self._open[-1].merge_line:
                raise SyntaxProblem(
                    "found a second merge key", line=line, expected="one: <<: [*a, *b]"
                )
            self._open[-1].merge_line = line
        self._builder.key(event.value, line)
        self._refuse_tag(event, line)

    def _begin(self, event: Any, line: int) -> None:
        if self._builder.wants_key:
            raise SyntaxProblem(
                "a list or a block can't be used as a key", line=line, expected="text"
            )
        self._refuse_tag(event, line)
        opened = _OpenContainer(
            {} if isinstance(event, yaml.MappingStartEvent) else [], event.anchor
        )
        self._anchors.pop(event.anchor, None)
        self._builder.open(opened.container, line)
        self._open.append(opened)

    def _end(self) -> None:
        ended = self._open.pop()
        if ended.merge_line and isinstance(ended.container, dict):
            self._merge(ended.container, ended.merge_line)
        self._builder.close()
        if ended.anchor is not None:
            self._anchors[ended.anchor] = ended.container

    def _alias(self, anchor: str, line: int) -> None:
        if self._builder.wants_key:
            raise SyntaxProblem("an alias can't be used as a key", line=line, expected="text")
        if anchor not in self._anchors:
            raise SyntaxProblem(
                f"the alias {shown(anchor)} has no anchor",
                line=line,
                expected="an anchor above it in the same document, or quotes around the text",
            )
        self._copy(self._anchors[anchor], line)

    def _merge(self, block: dict[str, Any], line: int) -> None:
        """Add the merged keys. The block's own keys win, then those that are merged first."""
        merged = block.pop(_MERGE, [])
        for source in merged if isinstance(merged, list) else [merged]:
            if not isinstance(source, dict):
                message = f"a merge key with {shown(source)}"
                raise SyntaxProblem(message, line=line, expected="a block, or a list of blocks")
            for key, value in source.items():
                if key not in block:
                    self._copy_item(key, value, line)

    def _copy(self, value: object, line: int) -> None:
        """Add a copy of a value. The builder limits the depth of the recursion."""
        self._count_alias_expansion(
            _VALUE_COST + (len(value) if isinstance(value, str) else 0), line
        )
        if isinstance(value, dict):
            self._builder.open({}, line)
            for key, item in value.items():
                self._copy_item(key, item, line)
            self._builder.close()
        elif isinstance(value, list):
            self._builder.open([], line)
            for item in value:
                self._copy(item, line)
            self._builder.close()
        else:
            self._builder.scalar(value, line)

    def _copy_item(self, key: str, value: object, line: int) -> None:
        self._count_alias_expansion(len(key), line)
        self._builder.key(key, line)
        self._copy(value, line)

    def _count_alias_expansion(self, characters: int, line: int) -> None:
        self._expansion.left -= characters
        if self._expansion.left < 0:
            expected = f"at most {EXPANSION_MAX} characters in a file"
            raise SyntaxProblem(
                "aliases expand beyond the size limit", line=line, expected=expected
            )

    def _refuse_tag(self, event: Any, line: int) -> None:
        if event.tag is not None:
            message = f"the tag {shown(event.tag)}"
            self._builder.add_problem(message, line, expected="a value without a tag")


def _syntax_problem(error: yaml.MarkedYAMLError, text: str) -> SyntaxProblem:
    mark = error.problem_mark or error.context_mark
    line = mark.line + 1 if mark is not None else 0
    message = " ".join(part for part in (error.problem, error.context) if part)
    source_line = ["", *text.split("\n", line)[:line]][-1]
    expected = ""
    if "\t" in source_line:
        expected = "spaces instead of tabs"
    elif "${" in source_line and "expected ','" in message:
        expected = 'quotes around a word with ${…} inside brackets, such as ["run", "${PORT_HTTP}"]'
    elif "scanning an alias" in message:
        expected = 'quotes around text that begins with *, such as "*/5 * * * *"'
    return SyntaxProblem(f"not YAML, {message}", line=line, expected=expected)
