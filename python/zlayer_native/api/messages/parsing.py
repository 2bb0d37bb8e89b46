"""Strict parsing of requests into models. An invalid or unknown field is named in the error."""

import json
import re
from typing import Annotated, Any, get_args, get_origin

from pydantic import BaseModel, ConfigDict, ValidationError
from starlette.requests import Request

from zlayer_native.api.messages.fields import Switch, Whole
from zlayer_native.api.messages.problem import Problem
from zlayer_native.model.scalars.unicode import NOT_UNICODE, field_with_surrogate

#: Default and maximum page size. A page of nodes stays below 1 MiB.
PAGE_DEFAULT, PAGE_MAX = 100, 1000

#: The parameter that every route takes; `access` reads it.
PROJECT_PARAMETER = "project"

_ESCAPED_SURROGATE = re.compile(r"\\ud[89a-f]", re.IGNORECASE)
_SWITCH = {"true": True, "false": False}

#: Models are built on their first request, so that they don't delay the server's start.
_CONFIG = ConfigDict(extra="forbid", frozen=True, defer_build=True)


class Parameters(BaseModel):
    """Base of the models of query parameters. A list parameter may be given more than once."""

    model_config = _CONFIG


class Body(BaseModel):
    """Base of the models of JSON bodies."""

    model_config = _CONFIG


class Page(Parameters):
    """Parameters of lists that come in pages."""

    #: Maximum number of items per page.
    limit: Annotated[int, Whole(1, PAGE_MAX)] = PAGE_DEFAULT


class AcrossProjects(Parameters):
    """Parameters of lists that cover `default` unless a project is named."""

    #: Cover all projects that the token may see. Names outside `default` are then `PROJECT..NAME`;
    #: a project's token gets its own project, as without this.
    all_projects: Switch = False


def invalid_field(field: str, why: str) -> Problem:
    """Build the problem for an invalid field."""
    return Problem(400, "invalid_request", f"{field}: {why}")


def read_query[M: BaseModel](request: Request, model: type[M]) -> M:
    """Parse the query. Unknown parameters are rejected, so that a typo is not silently ignored."""
    fields = {field.alias or name: field for name, field in model.model_fields.items()}
    values: dict[str, Any] = {}
    for name, text in request.query_params.multi_items():
        if name == PROJECT_PARAMETER:
            continue
        if name not in fields:
            implicit = [PROJECT_PARAMETER] if "project" in request.scope["state"] else []
            valid = ", ".join([*fields, *implicit]) or "none"
            raise invalid_field(name[:64], f"unknown parameter; valid parameters: {valid}")
        kind = fields[name].annotation
        if get_origin(kind) is list:
            (item,) = get_args(kind)
            values.setdefault(name, []).append(_convert_query_value(text, (item, *get_args(item))))
        elif name in values:
            raise invalid_field(name, "given twice")
        else:
            values[name] = _convert_query_value(text, (kind, *get_args(kind)))
    return _validate_model(model, values)


def _convert_query_value(text: str, kinds: tuple[Any, ...]) -> object:
    """Convert the text to one of these types if possible; otherwise return it unchanged."""
    if bool in kinds:
        return _SWITCH.get(text, text)
    is_number = int in kinds and text.isascii() and text.isdigit() and len(text) <= 20
    return int(text) if is_number else text


async def read_body[M: BaseModel](request: Request, model: type[M]) -> M:
    """Read the body, a JSON object with the fields of the model."""
    fields = model.model_fields
    document = await read_object(request)
    check_fields(document, *fields)
    # A missing field is validated as null, so that its error says what was expected.
    missing = {name: None for name, field in fields.items() if field.is_required()}
    return _validate_model(model, missing | document)


def _validate_model[M: BaseModel](model: type[M], document: dict[str, Any]) -> M:
    try:
        return model.model_validate(document)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        place = first["loc"][:-2] if first["loc"][-1] == "[key]" else first["loc"]
        # Omit list indexes from the field's name.
        field = ".".join(part for part in place if isinstance(part, str))
        raise invalid_field(field, first["msg"]) from None


def whole_number(name: str, text: str, low: int, high: int) -> int:
    """Read a whole number in decimal digits, `low..=high`."""
    if not (text.isascii() and text.isdigit() and len(text) <= 20 and low <= int(text) <= high):
        raise invalid_field(name, f"expected a whole number from {low} to {high}")
    return int(text)


async def read_object(request: Request) -> dict[str, Any]:
    """Parse the request's body as a JSON object; an empty body counts as `{}`."""
    content = await request.body()
    try:
        # Decode first: given bytes, the parser would also accept UTF-16 and byte order marks.
        text = content.decode() or "{}"
        document = json.loads(
            text, object_pairs_hook=_dict_without_duplicates, parse_constant=_reject_constant
        )
    except ValueError, RecursionError:
        raise invalid_field("body", "expected a JSON object without duplicate keys") from None
    if not isinstance(document, dict):
        raise invalid_field("body", "expected a JSON object")
    if _ESCAPED_SURROGATE.search(text) and (field := field_with_surrogate(document)) is not None:
        raise invalid_field(field, NOT_UNICODE)
    return document


def check_fields(document: dict[str, Any], *known: str) -> None:
    """Refuse fields that are not `known`."""
    for key in document:
        if key not in known:
            raise invalid_field(str(key)[:64], f"unknown field; valid fields: {', '.join(known)}")


def _dict_without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    document = dict(pairs)
    if len(document) != len(pairs):
        raise ValueError("a JSON key is given twice")
    return document


def _reject_constant(text: str) -> Any:
    raise ValueError(text)
