"""Types of the service file's fields. Each keeps a value in a canonical form of the file.

Durations (`1m30s`) and sizes (`512MiB`) stay text, so that displayed values can be declared again.
"""

import ipaddress
import os
import re
from collections.abc import Callable
from typing import Annotated, Literal

from pydantic import BeforeValidator

from zlayer_native.errors import ConfigError
from zlayer_native.model import optional_core
from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import UntypedText
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.reporting.redaction import looks_secret
from zlayer_native.model.scalars import labels, units
from zlayer_native.model.scalars.durations import EXPECTED as DURATION_EXPECTED
from zlayer_native.model.validation.fields import whole
from zlayer_native.model.workload import spellings

#: Longest duration. A replica's log may be kept for a year.
_DURATION_MAX_MS = 365 * 86_400_000
#: Largest size, and largest number, that the core and JSON hold exactly.
_BYTES_MAX = 2**53 - 1
_TEXT_BYTES_MAX = 4096
#: Maximum whole devices of one kind. The core has this limit and those below too.
_DEVICES_MAX = 64
_MILLICORES_MAX = 4_000_000
REPLICAS_MAX = 100_000
_LOG_BYTES_MIN = 128 * 1024
_LOG_FILES_MAX = 1_000
_PROBE_EVERY_MIN_MS = 10

NEVER: Literal["never"] = "never"


def _quantity_parser[T](
    read: Callable[[object], int],
    write: Callable[[int], T],
    expected: str,
    *,
    low: int = 0,
    high: int = _BYTES_MAX,
) -> Callable[[object], T]:
    """Return a parser that reads a number in `low..=high`, and writes it in canonical form."""

    def parse(value: object) -> T:
        try:
            count = read(value)
        except units.AmbiguousSize as error:
            raise field_error(f"{error}: {shown(value)}", error.meant) from None
        except ValueError as error:
            raise field_error(f"{error}: {shown(value)}", expected) from None
        if not low <= count <= high:
            raise field_error(f"{shown(value)} is out of range", f"{write(low)}..{write(high)}")
        return write(count)

    return parse


def _duration(low_ms: int) -> Callable[[object], str]:
    return _quantity_parser(
        units.milliseconds,
        units.duration_text,
        f"{DURATION_EXPECTED}, 500ms",
        low=low_ms,
        high=_DURATION_MAX_MS,
    )


def _allow_never[T](parse: Callable[[object], T]) -> Callable[[object], T | str]:
    return lambda value: NEVER if value == NEVER else parse(value)


def _text(value: object, expected: str = "text") -> str:
    """Return text as it is written; whole numbers and booleans are written as JSON writes them."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int) and value.bit_length() < 256:
        return str(value)
    if not isinstance(value, str) or "\0" in value:
        raise field_error(f"got {shown(value)}", expected)
    return str(value)


def _line(value: object) -> str:
    text = _text(value)
    if not text or not text.isprintable() or len(text.encode()) > _TEXT_BYTES_MAX:
        raise field_error(f"got {shown(value)}", f"printable text of 1 to {_TEXT_BYTES_MAX} bytes")
    return text


def _local_path(value: object) -> str:
    return _line(os.fspath(value) if isinstance(value, os.PathLike) else value)


def _os(value: object) -> str:
    return _line(value).lower()


def _arch(value: object) -> str:
    name = _line(value).lower()
    return spellings.ARCHITECTURES.get(name, name)


def _path(value: object) -> str:
    text = _line(value)
    if not text.startswith("/"):
        raise field_error(f"got {shown(value)}", "a path that begins with /")
    return text


def _url_path(value: object) -> str:
    text = _path(value)
    if not text.isascii() or " " in text:
        raise field_error(f"got {shown(value)}", "a URL path, spaces as %20")
    return text


def _header_name(value: object) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_-]+", text := _text(value)):
        raise field_error(f"got {shown(value)}", "the name of a header, such as Host")
    return text


def _header_value(value: object) -> str:
    if not (text := _text(value)).isascii() or not text.isprintable():
        raise field_error("a header can't have this value", "printable ASCII on one line")
    return text


def _ip_address(value: object) -> str:
    text = _text(value)
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        address = None
    if address is None or address.is_unspecified or "%" in text:
        expected = (
            "an IP address such as 10.0.0.5 or ::1; without one the address is detected "
            "automatically"
        )
        raise field_error(f"got {shown(value)}", expected)
    return str(getattr(address, "ipv4_mapped", None) or address)


def _words(value: object) -> tuple[str, ...]:
    expected = 'a program and its arguments, such as ["python", "-m", "shop"]; no shell is involved'
    if not isinstance(value, list | tuple):
        meant = spellings.as_words(value)
        raise field_error(f"got {shown(value)}", f"a list: {meant}" if meant else expected)
    words = tuple(_text(word, "a list of strings") for word in value)
    if not words or not words[0]:
        raise field_error("the program name is missing", expected)
    return words


def _account(value: object) -> str:
    text = _text(value, labels.NAME_EXPECTED)
    if looks_secret(text) or not all(map(labels.is_name, text.split(":", 1))):
        raise field_error(f"{shown(text)} is not a name", labels.NAME_EXPECTED)
    return text


def _build(value: object) -> tuple[str, ...]:
    is_folder = isinstance(value, str) and re.fullmatch(r"\.\.?|\S*/", value)
    if is_folder or (isinstance(value, dict) and {"context", "dockerfile"} & value.keys()):
        expected = "a command to run in the artifact; or push the image, and name it in `image`"
        raise field_error("no image is built here", expected)
    return _words(value)


def _function(value: object) -> str:
    text = _text(value)
    module, colon, name = text.partition(":")
    parts = [*module.split("."), *name.split(".")]
    if not colon or not all(part.isidentifier() for part in parts):
        raise field_error(f"got {shown(value)}", "module:function, such as shop.mail:main")
    return text


def _variable(value: object) -> str:
    text = _line(value)
    if "=" in text:
        raise field_error(f"got {shown(value)}", "the name of a variable, without '='")
    return text


def _label_key(value: object) -> str:
    text = _text(value)
    if not labels.is_label_key(text):
        raise field_error(f"{shown(value)} is not a valid label key", labels.KEY_EXPECTED)
    return text


def _selector(value: object) -> str:
    """Normalize a selector. Without the core it is left for a server to validate."""
    core = optional_core.bridge("selector")
    try:
        return _text(value) if core is None else str(core.Selector(_text(value)))
    except ConfigError as error:
        raise field_error(str(error), "a selector such as 'gpu=a100,zone in (a,b)'") from None


def _port(value: object) -> int | Literal["auto"]:
    if value == "auto":
        return "auto"
    text = str(value) if isinstance(value, UntypedText | int) else ""
    if isinstance(value, bool) or not text.isdigit() or not 1 <= int(text[:6]) <= 65_535:
        mapped = (
            "; ports are not mapped, except by publish with network" if ":" in str(value) else ""
        )
        raise field_error(f"got {shown(value)}", f"auto or a port in 1..65535{mapped}")
    return int(text)


def _devices(value: object) -> int | float:
    expected = f"whole devices, 1..{_DEVICES_MAX}, or a share of one, such as 0.25"
    count = _quantity_parser(units.thousandths, int, expected)(value)
    if not 0 < count < 1000 and not (count % 1000 == 0 and 1 <= count // 1000 <= _DEVICES_MAX):
        raise field_error(f"got {shown(value)}", expected)
    return units.number(count)


def _restarts(value: object) -> int:
    text = str(value) if isinstance(value, UntypedText | int) else ""
    if isinstance(value, bool) or not text.isdigit() or len(text) > 6:
        raise field_error(
            f"got {shown(value)}", "never, or a number of consecutive restarts in 0..999999"
        )
    return int(text)


def decimal(low: int, high: int) -> BeforeValidator:
    """Return a validator of numbers with at most three decimals, in `low..=high` thousandths."""
    expected = "a number with at most three decimals, such as 0.5"
    parse = _quantity_parser(units.thousandths, units.number, expected, low=low, high=high)
    return BeforeValidator(parse)


def _signal(value: object) -> str:
    expected = "the name of a signal, such as SIGTERM"
    return _quantity_parser(
        lambda name: units.signal_number(_text(name)), units.signal_name, expected
    )(value)


_mode = _quantity_parser(units.mode, units.mode_text, "octal digits as text, such as '027'")
_cores = _quantity_parser(
    units.millicores, units.number, "cores, such as 2, 0.5 or 500m", high=_MILLICORES_MAX
)
_SIZE_EXPECTED = "bytes, or text such as 512MiB, 1.5GiB"
_size = _quantity_parser(units.byte_count, units.size_text, _SIZE_EXPECTED)
_log_size = _quantity_parser(units.byte_count, units.size_text, _SIZE_EXPECTED, low=_LOG_BYTES_MIN)

Duration = Annotated[str, BeforeValidator(_duration(0))]
PositiveDuration = Annotated[str, BeforeValidator(_duration(1))]
ProbeInterval = Annotated[str, BeforeValidator(_duration(_PROBE_EVERY_MIN_MS))]
DurationOrNever = Annotated[str, BeforeValidator(_allow_never(_duration(0)))]
RestartsOrNever = Annotated[int | Literal["never"], BeforeValidator(_allow_never(_restarts))]
Replicas = Annotated[int, whole(0, REPLICAS_MAX)]
Size = Annotated[str, BeforeValidator(_size)]
LogSize = Annotated[str, BeforeValidator(_log_size)]
LogFiles = Annotated[int, whole(1, _LOG_FILES_MAX)]
Mode = Annotated[str, BeforeValidator(_mode)]
Signal = Annotated[str, BeforeValidator(_signal)]
Cores = Annotated[int | float, BeforeValidator(_cores)]
Os = Annotated[str, BeforeValidator(_os)]
Arch = Annotated[str, BeforeValidator(_arch)]
Text = Annotated[str, BeforeValidator(_text)]
Line = Annotated[str, BeforeValidator(_line)]
AbsolutePath = Annotated[str, BeforeValidator(_path)]
LocalPath = Annotated[str, BeforeValidator(_local_path)]
UrlPath = Annotated[str, BeforeValidator(_url_path)]
HeaderName = Annotated[str, BeforeValidator(_header_name)]
HeaderValue = Annotated[str, BeforeValidator(_header_value)]
IpAddress = Annotated[str, BeforeValidator(_ip_address)]
Words = Annotated[tuple[str, ...], BeforeValidator(_words)]
Account = Annotated[str, BeforeValidator(_account)]
Build = Annotated[tuple[str, ...], BeforeValidator(_build)]
Function = Annotated[str, BeforeValidator(_function)]
Variable = Annotated[str, BeforeValidator(_variable)]
LabelKey = Annotated[str, BeforeValidator(_label_key)]
SelectorText = Annotated[str, BeforeValidator(_selector)]
Port = Annotated[int | Literal["auto"], BeforeValidator(_port)]
Devices = Annotated[int | float, BeforeValidator(_devices)]
