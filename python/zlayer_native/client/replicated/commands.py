"""The commands of a class: their arguments, results and exceptions as JSON."""

from __future__ import annotations

import functools
import inspect
import json
import sys
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeAlias

from pydantic import PydanticUserError

from zlayer_native.client.replicated.codec import Codec, reason
from zlayer_native.client.replicated.layout import CALLS_BYTES_MAX, CallHeader, Raised
from zlayer_native.client.replicated.model import Replicated
from zlayer_native.errors import InvalidRequest, ResultLost

#: The JSON of a command's result, or the exception for its caller.
Outcome: TypeAlias = str | Exception


class Command:
    """One command of a class.

    Raises:
        TypeError: an annotation can't be resolved, or has no JSON form.
    """

    def __init__(self, kind: type[Replicated], name: str, function: Callable[..., Any]) -> None:
        self.name = name
        self.function = function
        #: The function without the wrapper of `@command`, which would only find that it is local.
        self._method: Callable[..., Any] = vars(function)["__wrapped__"]
        self._title = f"{kind.__name__}.{name}"
        parameters = list(inspect.signature(function).parameters.values())[1:]
        self._signature = inspect.Signature(parameters)
        self._positional_count = sum(one.kind != one.KEYWORD_ONLY for one in parameters)
        self._required = {one.name for one in parameters if one.default is one.empty}
        try:
            hints = typing.get_type_hints(function, None, {kind.__name__: kind}, True)
            self._codecs = {one.name: Codec(hints.get(one.name, Any)) for one in parameters}
            self._result = Codec(hints.get("return", Any))
        except (NameError, PydanticUserError) as error:
            raise TypeError(
                f"the annotations of command {self._title} can't be used: {reason(error)}"
            ) from None

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object]) -> bytes:
        """Validate the arguments of a call, and return the call's lines in a batch.

        Raises:
            TypeError: they don't match the parameters.
            InvalidRequest: an argument has the wrong type or can't be stored, or the call is too
                large.
        """
        lines = {}
        unused_fields: set[str] = set()
        for name, value in self._by_name(args, kwargs):
            codec = self._codecs[name]
            try:
                lines[name], unused = codec.encode(codec.validate(value))
            except ValueError as error:
                raise InvalidRequest(
                    f"the argument `{name}` of {self._title} can't be stored: {reason(error)}",
                    code="invalid",
                ) from None
            unused_fields |= unused
        header = _dump_header(self.name, tuple(lines), tuple(unused_fields))
        text = b"\n".join([b"", header, *lines.values()])
        if len(text) > CALLS_BYTES_MAX:
            raise InvalidRequest(
                f"this call of {self._title} takes {len(text)} bytes as JSON, and the limit is"
                f" {CALLS_BYTES_MAX}: split its arguments over several calls",
                code="invalid",
            )
        return text

    def _by_name(
        self, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> Iterable[tuple[str, object]]:
        if not kwargs and len(args) == self._positional_count == len(self._codecs):
            return zip(self._codecs, args, strict=True)  # `bind` is slow.
        try:
            return self._signature.bind(*args, **kwargs).arguments.items()
        except TypeError as error:
            raise TypeError(f"{self._title}(): {error}") from None

    def decode(self, header: CallHeader, lines: Iterator[bytes]) -> dict[str, Any]:
        """Take the stored arguments of a call from the following lines of its batch.

        Raises:
            ValueError: they don't match the parameters.
        """
        arguments = {}
        for name in header.arguments:
            if (codec := self._codecs.get(name)) is None:
                raise ValueError(f"the argument `{name}` is unknown")
            arguments[name] = codec.decode(next(lines, b""), header.unused_fields)
        if len(arguments) < len(self._codecs) and (missing := self._required.difference(arguments)):
            raise ValueError(f"the argument `{min(missing)}` is missing")
        return arguments

    def run(self, state: Replicated, arguments: dict[str, Any]) -> Outcome:
        """Apply the command to a state."""
        try:
            result = self._method(state, **arguments)
        except Exception as error:
            return error
        try:
            return "null" if result is None else self._result.dump(result).decode()
        except ValueError as error:
            return self._result_lost(error)

    def deliver(self, outcome: Outcome) -> Any:
        """Return or raise what `run` has returned."""
        if not isinstance(outcome, str):
            raise outcome
        try:
            return self._result.parse(outcome)
        except ValueError as error:
            raise self._result_lost(error) from None

    def _result_lost(self, error: ValueError) -> ResultLost:
        return ResultLost(
            f"{self._title} was applied, but its result does not fit its annotation or is not"
            f" JSON: {reason(error)}"
        )


# Most calls of a command have the same header, so both directions are cached.
@functools.lru_cache(maxsize=1024)
def _dump_header(name: str, arguments: tuple[str, ...], unused_fields: tuple[str, ...]) -> bytes:
    header = CallHeader(name=name, arguments=arguments, unused_fields=unused_fields)
    return header.model_dump_json().encode()


@functools.lru_cache(maxsize=1024)
def parse_header(line: bytes) -> CallHeader:
    """Parse the first line of a stored call, or raise `ValueError`."""
    return CallHeader.model_validate_json(line)


@functools.lru_cache(maxsize=256)
def commands_of(kind: type[Replicated]) -> dict[str, Command]:
    """Return the commands of a class by name, including inherited ones; raises as `Command`."""
    members = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    return {
        name: Command(kind, name, value)
        for name, value in members.items()
        if inspect.isfunction(value) and hasattr(value, "is_command")
    }


def store_exception(error: Exception) -> Raised:
    """Describe an exception for a snapshot. Data that is not JSON is stored as its `repr`."""
    try:
        # pydantic's errors have a message, but no `args`.
        args = error.args or ((str(error),) if str(error) else ())
        data = json.dumps([args, vars(error)], default=repr)
    except Exception:  # Users' code, which must not stop the copy.
        data = "[[], {}]"
    return Raised(type(error).__module__, type(error).__qualname__, data)


def load_exception(raised: Raised) -> Exception:
    """Rebuild an exception from a snapshot. This imports nothing, and calls no `__init__`."""
    args, attributes = json.loads(raised.data)
    try:
        kind: Any = functools.reduce(
            getattr, raised.qualname.split("."), sys.modules[raised.module]
        )
        if issubclass(kind, Exception):
            error: Exception = kind.__new__(kind, *args)
            error.args = tuple(args)
            vars(error).update(attributes)
            return error
    except (KeyError, AttributeError, TypeError):
        pass
    return ResultLost(f"the command was applied, and raised {raised.qualname}{tuple(args)}")
