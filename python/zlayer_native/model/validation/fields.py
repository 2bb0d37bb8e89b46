"""Field types. Each accepts values from files, variables and Python, or says what it expected."""

import pathlib
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Literal, NamedTuple, cast

from pydantic import BeforeValidator, PlainSerializer, PlainValidator
from pydantic_core import PydanticCustomError

from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.reporting.origins import Path, UntypedText
from zlayer_native.model.reporting.problems import is_null, nearest, shown
from zlayer_native.model.reporting.redaction import looks_secret
from zlayer_native.model.scalars import addresses, durations, labels, sizes
from zlayer_native.model.scalars.labels import LABELS_MAX, RESERVED_PREFIX, Labels
from zlayer_native.model.validation.paths import parse_path
from zlayer_native.system import log_level

#: Largest id of a server, and of a node of mode `static`: workers' ids begin above it. The core has
#: the same limit.
SERVER_ID_MAX = 999
#: Longest duration in seconds. No fleet waits longer than a month for a heartbeat.
_DURATION_MAX = 30 * 86_400

_PORTS = re.compile(r"([0-9]{1,5})-([0-9]{1,5})")
_PORTS_EXPECTED = "first and last port within 1024..65535, such as 20000-29999"
_BYTES_EXPECTED = "1B..1TiB, such as 512MiB or 2GiB"
_UNQUOTED = ", without quotes"
_INTEGER = re.compile(r"-?(?:0|[1-9][0-9]{0,18})")


@dataclass(frozen=True, slots=True)
class Takes(BeforeValidator):
    """A validator that describes its accepted values, for the configuration reference."""

    #: What kind of value, such as `duration`.
    kind: str = ""
    #: The accepted values: a range, a format, or a list of words.
    values: str = ""


class LengthBounds(NamedTuple):
    """The minimum and maximum length of a list."""

    low: int
    high: int


def _integer(low: int, high: int) -> Callable[[object], int]:
    expected = f"an integer in {low}..{high}"

    def parse(value: object) -> int:
        if isinstance(value, UntypedText) and _INTEGER.fullmatch(value):
            value = int(value)
        if isinstance(value, bool) or not isinstance(value, int):
            is_quoted = isinstance(value, str) and _INTEGER.fullmatch(value)
            hint = _UNQUOTED if is_quoted else ""
            raise field_error(f"got {shown(value)}", expected + hint)
        if not low <= value <= high:
            raise field_error(f"{shown(value)} is out of range", expected)
        return int(value)

    return parse


def whole(low: int, high: int) -> Takes:
    """Return a validator of whole numbers in `low..=high`."""
    return Takes(_integer(low, high), kind="integer", values=f"{low}..{high}")


def duration(low: int, high: int = _DURATION_MAX) -> Takes:
    """Return a validator of durations in `low..=high` seconds."""
    expected = f"{low}..{high} seconds"

    def parse(value: object) -> int:
        try:
            seconds = durations.parse_duration(value)
        except ValueError as error:
            raise field_error(f"{error}: {shown(value)}", durations.EXPECTED) from None
        if not low <= seconds <= high:
            raise field_error(f"{shown(value)} is out of range", expected)
        return seconds

    return Takes(parse, kind="duration", values=expected)


def _bytes(value: object) -> int:
    try:
        count = sizes.byte_count(value)
    except sizes.AmbiguousSize as error:
        raise field_error(f"{error}: {shown(value)}", error.meant) from None
    except ValueError as error:
        raise field_error(f"{error}: {shown(value)}", _BYTES_EXPECTED) from None
    if not 1 <= count <= 1 << 40:
        raise field_error(f"{shown(value)} is out of range", _BYTES_EXPECTED)
    return count


def _text(value: object, expected: str) -> str:
    if is_null(value) or not isinstance(value, str):
        raise field_error(f"got {shown(value)}", expected)
    return str(value)


def _name(value: object) -> str:
    name = _text(value, labels.NAME_EXPECTED)
    if looks_secret(name) or not labels.is_name(name):
        raise field_error(f"{shown(name)} is not a name", labels.NAME_EXPECTED)
    return name


def _address(parser: Callable[[str], str], expected: str) -> Takes:
    def parse(value: object) -> str:
        text = _text(value, expected)
        try:
            return parser(text)
        except ValueError as error:
            # A user name may be followed by a password, so the text is not quoted.
            subject = "it" if "@" in text else shown(text)
            raise field_error(f"{subject} is not an address: {error}", expected) from None

    return Takes(parse, kind="address", values=expected)


def _path(value: object) -> pathlib.Path:
    return parse_path(str(value) if isinstance(value, pathlib.Path) else _text(value, "a path"))


def _command(value: object) -> str:
    expected = "a program and its arguments, quoted as in a shell"
    text = _text(value, expected)
    try:
        words = shlex.split(text)
    except ValueError as error:
        raise field_error(f"{error}", expected) from None
    if looks_secret(text) or not text.isprintable() or not words:
        raise field_error(f"got {shown(text)}", expected)
    return text


def _or_null(takes: Takes) -> Takes:
    parse = cast("Callable[[object], object]", takes.func)
    return replace(takes, func=lambda value: None if is_null(value) else parse(value))


def choice(*options: str) -> Takes:
    """Return a validator that accepts one of the words, and suggests one for a near miss."""
    return Takes(lambda value: _choose(value, options), kind="word", values=", ".join(options))


def _choose(value: object, options: Sequence[str]) -> str:
    expected = "one of " + ", ".join(options)
    word = _text(value, expected)
    if word in options:
        return word
    closest = options[0] if len(options) == 1 else nearest(word, options)
    hint = f", did you mean {closest}?" if closest else ""
    raise field_error(f"got {shown(word)}{hint}", expected)


def _log_level(value: object) -> str:
    text = _text(value, log_level.EXPECTED)
    if "," not in text and "=" not in text:
        return _choose(text, log_level.LEVELS)
    try:
        log_level.LogLevel.parse(text)
    except ValueError as error:
        raise field_error(f"got {shown(text)}: {error}", log_level.EXPECTED) from None
    return text


#: A level of the log; see `log_level`.
LogLevelText = Annotated[str, Takes(_log_level, kind="text", values=log_level.EXPECTED)]


def _labels(value: object) -> Labels:
    if is_null(value):
        return Labels()
    if not isinstance(value, Mapping):
        raise field_error(f"got {shown(value)}", "a map of label to value")
    if len(value) > LABELS_MAX:
        raise field_error(f"got {len(value)} labels", f"at most {LABELS_MAX}")
    errors: list[tuple[Path, PydanticCustomError]] = []
    items: dict[str, str] = {}
    for key, item in value.items():
        text = _label_text(item)
        problem = _key_error(key) or _value_error(item, text)
        if problem:
            errors.append(((str(key),), problem))
        else:
            items[str(key)] = text
    if errors:
        raise field_errors(errors)
    return Labels(items)


def _label_text(value: object) -> str:
    """Return a label's value as text: numbers and booleans as JSON writes them.

    Only Python values need this: a file's numbers and booleans arrive as the text that was written.
    """
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str | float) or (isinstance(value, int) and value.bit_length() < 256):
        return str(value)
    return shown(value)


def _key_error(key: object) -> PydanticCustomError | None:
    if not isinstance(key, str):
        return field_error("a label's key is text", labels.KEY_EXPECTED)
    if labels.is_reserved(key):
        return field_error(f"the prefix {RESERVED_PREFIX} is reserved", labels.KEY_EXPECTED)
    if looks_secret(key) or not labels.is_label_key(key):
        return field_error("not a valid label key", labels.KEY_EXPECTED)
    return None


def _value_error(value: object, text: str) -> PydanticCustomError | None:
    if not isinstance(value, str | int | float):
        return field_error(f"got {shown(value)}, a label's value is text", labels.VALUE_EXPECTED)
    if looks_secret(text) or not labels.is_label_value(text):
        return field_error(f"{shown(text)} is not a valid label value", labels.VALUE_EXPECTED)
    return None


def _switch(value: object) -> bool:
    if isinstance(value, UntypedText) and value.lower() in ("true", "false"):
        return value.lower() == "true"
    if not isinstance(value, bool):
        is_quoted = isinstance(value, str) and value.lower() in ("true", "false")
        hint = _UNQUOTED if is_quoted else ""
        raise field_error(f"got {shown(value)}", f"true or false{hint}")
    return value


def _ports(value: object) -> str:
    text = _text(value, _PORTS_EXPECTED)
    match = _PORTS.fullmatch(text)
    if match is None:
        raise field_error(f"got {shown(text)}", _PORTS_EXPECTED)
    first, last = int(match[1]), int(match[2])
    if not 1024 <= first <= last <= 65_535:
        raise field_error(f"{shown(text)} is out of range", _PORTS_EXPECTED)
    return f"{first}-{last}"


def _act_with(value: object) -> int | str:
    expected = f"majority, or an integer in 1..{SERVER_ID_MAX}"
    if isinstance(value, str) and value == "majority":
        return "majority"
    try:
        return _integer(1, SERVER_ID_MAX)(value)
    except PydanticCustomError:
        raise field_error(f"got {shown(value)}", expected) from None


_NAME = Takes(_name, kind="name", values=labels.NAME_EXPECTED)
_PATH = Takes(_path, kind="path")
_COMMAND = Takes(_command, kind="text", values="a program and its arguments")
_BIND = _address(addresses.parse_bind, addresses.EXPECTED_BIND)
_DIAL = _address(addresses.parse_dial, addresses.EXPECTED_DIAL)
_IP_BIND = _address(addresses.parse_ip_bind, addresses.EXPECTED_IP_BIND)

ServerId = Annotated[int, whole(1, SERVER_ID_MAX)]
ActWith = Annotated[
    int | Literal["majority"],
    Takes(_act_with, kind="integer", values=f"1..{SERVER_ID_MAX}, or majority"),
]
Count = Annotated[int, whole(1, 1_000_000)]
CountOrNull = Annotated[int | None, _or_null(whole(1, 1_000_000))]
Rate = Annotated[int, whole(0, 1_000_000)]
Bytes = Annotated[int, Takes(_bytes, kind="size", values=_BYTES_EXPECTED)]
Seconds = Annotated[int, duration(1)]
SecondsOrNull = Annotated[int | None, _or_null(duration(1))]
SecondsOrZero = Annotated[int, duration(0)]
#: An election timeout is never below the default of 0.7 s: a leader relies on every server waiting
#: at least that long.
ElectionTimeout = Annotated[int | None, _or_null(duration(1, 60))]
Switch = Annotated[bool, Takes(_switch, kind="switch", values="true, false")]
PortsText = Annotated[str, Takes(_ports, kind="ports", values=_PORTS_EXPECTED)]
Name = Annotated[str, _NAME]
NameOrNull = Annotated[str | None, _or_null(_NAME)]
FilePath = Annotated[pathlib.Path, _PATH]
FilePathOrNull = Annotated[pathlib.Path | None, _or_null(_PATH)]
CommandOrNull = Annotated[str | None, _or_null(_COMMAND)]
BindAddress = Annotated[str, _BIND]
BindAddressOrNull = Annotated[str | None, _or_null(_BIND)]
DialAddress = Annotated[str, _DIAL]
DialAddressOrNull = Annotated[str | None, _or_null(_DIAL)]
IpOrNull = Annotated[str | None, _or_null(_address(addresses.parse_ip, addresses.EXPECTED_IP))]
IpBindOrNull = Annotated[str | None, _or_null(_IP_BIND)]
ServerAddress = Annotated[str, _address(addresses.parse_server, addresses.EXPECTED_SERVER)]
Host = Annotated[str, _address(addresses.parse_host, addresses.EXPECTED_HOST)]
LabelMap = Annotated[Labels, PlainValidator(_labels), PlainSerializer(dict, return_type=dict)]
