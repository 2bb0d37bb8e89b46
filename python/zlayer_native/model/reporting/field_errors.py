"""Errors that validators raise for fields, and how several of them travel through pydantic."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from pydantic import ValidationError
from pydantic_core import InitErrorDetails, PydanticCustomError

from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import PROBLEMS_MAX

#: The type of errors that carry `problem`, `expected` and perhaps `sibling` in their context.
ERROR_TYPE = "zlayer"
_MESSAGE: Final = "{problem} (expected {expected})"

#: An error, and its path below the field that is validated.
type FieldError = tuple[Path, PydanticCustomError]


def field_error(problem: str, expected: str, *, sibling: str = "") -> PydanticCustomError:
    """Build the error that a validator raises for its own field.

    Args:
        problem: what is wrong, with the offending value where that helps.
        expected: what would be right.
        sibling: the other key of a contradiction, in the same block.
    """
    context = {"problem": problem, "expected": expected, "sibling": sibling}
    return PydanticCustomError(ERROR_TYPE, _MESSAGE, context)


def field_errors(errors: Iterable[FieldError]) -> ValidationError:
    """Build the error that a validator raises for several problems below its field."""
    details = [InitErrorDetails(type=error, loc=path, input=None) for path, error in errors]
    return ValidationError.from_exception_data("config", details)


def validated[Value](
    handler: Callable[[object], Value], value: object, more: Iterable[FieldError]
) -> Value:
    """Validate a value in a wrapping validator, and report `more` together with its own errors.

    Raises:
        ValidationError: there is an error of either kind.
    """
    try:
        result = handler(value)
    except ValidationError as error:
        raise field_errors([*_errors_of(error), *more]) from None
    if errors := list(more):
        raise field_errors(errors)
    return result


def _errors_of(error: ValidationError) -> Iterator[FieldError]:
    """Yield the individual errors, in the form that `field_errors` accepts.

    At most one more than a report shows: a hostile list may hold tens of thousands.
    """
    for detail in error.errors(include_url=False, include_input=False)[: PROBLEMS_MAX + 1]:
        context = {**detail.get("ctx", {}), "native": detail["type"], "message": detail["msg"]}
        if detail["type"] == ERROR_TYPE:
            yield detail["loc"], PydanticCustomError(ERROR_TYPE, _MESSAGE, context)
        else:
            yield detail["loc"], PydanticCustomError("native", "{message}", context)
