"""Parsing of values given as text, in an environment variable or a flag that takes any key.

a list of addresses    10.0.0.1:3670,10.0.0.2:3670          or JSON
labels                 zone=eu-1,gpu=a100                   or JSON
a list of blocks       [{"id": 1, "raft_addr": …}, …]       JSON only
everything else        as in YAML: 15, 15s, eu-1, null, nothing at all for null

Surrounding whitespace is stripped, since environment files and secrets often have some.
"""

from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX, Builder
from zlayer_native.model.readers.json_source import read_json
from zlayer_native.model.reporting.origins import Layer, Origin, Path, UntypedText
from zlayer_native.model.reporting.problems import ConfigProblem, SyntaxProblem
from zlayer_native.node.config.keys import kinds


def put_text(layer: Layer, path: Path, text: str, origin: Origin) -> list[ConfigProblem]:
    """Parse `text` and, if it is valid, store the value at `path`. Return any problems."""
    try:
        value, problems = _read(text, path, origin)
    except SyntaxProblem as problem:
        return [ConfigProblem(path, problem.text, problem.expected, origin=origin, unread=True)]
    layer.put(path, value, origin)
    return problems


def _read(text: str, path: Path, origin: Origin) -> tuple[object, list[ConfigProblem]]:
    if len(text) > SOURCE_BYTES_MAX:
        raise SyntaxProblem("too long", expected=f"at most {SOURCE_BYTES_MAX} bytes")
    kind = kinds().get(path, "text")
    if kind == "text":
        return UntypedText(text.strip()), []
    if text.lstrip()[:1] in ("[", "{") or kind == "blocks":
        builder = Builder(lambda _: origin, path)
        read_json(text, builder)
        return builder.value, builder.problems
    parts = [part.strip() for part in text.split(",")] if text.strip() else []
    return (_labels(parts) if kind == "map" else [UntypedText(part) for part in parts]), []


def _labels(parts: list[str]) -> dict[str, UntypedText]:
    labels: dict[str, UntypedText] = {}
    for part in parts:
        key, equals, value = part.partition("=")
        if not equals:
            raise SyntaxProblem("a label has no value", expected="key=value,key=value, or JSON")
        if key in labels:
            raise SyntaxProblem("a label is given twice", expected="each label once")
        labels[key] = UntypedText(value)
    return labels
