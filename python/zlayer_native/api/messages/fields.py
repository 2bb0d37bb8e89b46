"""Types of request fields. Each has a schema, and an error that says what was expected.

`Annotated[int, Whole(1, 999)]` refuses another value with "expected a whole number from 1 to 999".
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, TypeVar, get_args

from pydantic import (
    AfterValidator,
    BaseModel,
    Field,
    GetCoreSchemaHandler,
    GetJsonSchemaHandler,
    Strict,
    ValidationError,
)
from pydantic_core import PydanticCustomError, core_schema
lazy from pydantic.json_schema import JsonSchemaValue

from zlayer_native.model.scalars import addresses, grants, labels, projects

#: Largest id of a node, and largest revision.
ID_MAX = (1 << 63) - 1


@dataclass(frozen=True)
class Expected:
    """Annotation: the text that replaces pydantic's message for an invalid value."""

    text: str

    def __get_pydantic_core_schema__(
        self, source: Any, handler: GetCoreSchemaHandler
    ) -> core_schema.CoreSchema:
        """Make the schema."""
        return self.wrapped(handler(source))

    def wrapped(self, schema: core_schema.CoreSchema) -> core_schema.CoreSchema:
        """Wrap a schema so that its validation errors use this text."""
        return core_schema.no_info_wrap_validator_function(self._check, schema)

    def _check(self, value: object, check: Callable[[object], object]) -> object:
        try:
            return check(value)
        except ValidationError as error:
            if error.errors(include_url=False, include_input=False)[0]["loc"]:
                raise  # A nested value is invalid, and has its own message.
            raise expected(self.text) from None


@dataclass(frozen=True)
class Whole:
    """Annotation: a whole number, `low..=high`."""

    low: int
    high: int

    def __get_pydantic_core_schema__(
        self, source: Any, handler: GetCoreSchemaHandler
    ) -> core_schema.CoreSchema:
        """Make the schema. None means that the field was omitted; a request can't send null."""
        number = core_schema.int_schema(strict=True, ge=self.low, le=self.high)
        return Expected(f"a whole number from {self.low} to {self.high}").wrapped(number)


class _OneOf:
    """Annotation of a `Literal` whose validation error lists the allowed values."""

    def __get_pydantic_core_schema__(
        self, source: Any, handler: GetCoreSchemaHandler
    ) -> core_schema.CoreSchema:
        return Expected(f"one of {', '.join(get_args(source))}").wrapped(handler(source))


@dataclass(frozen=True)
class DocumentedAs:
    """Annotation: document the value in OpenAPI as this model, with all fields optional."""

    model: type[BaseModel]

    def __get_pydantic_core_schema__(
        self, _: Any, handler: GetCoreSchemaHandler
    ) -> core_schema.CoreSchema:
        """Make the schema of the model."""
        return handler.generate_schema(self.model)

    def __get_pydantic_json_schema__(
        self, schema: core_schema.CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        """Make the JSON schema of the model."""
        json_schema = handler(schema)
        handler.resolve_ref_schema(json_schema).pop("required", None)
        return json_schema


def expected(text: str, prefix: str = "") -> PydanticCustomError:
    """Build the error of a value that is not what was expected."""
    return PydanticCustomError(
        "expected", "{prefix}expected {text}", {"text": text, "prefix": prefix}
    )


def _validator_from(is_valid: Callable[[str], bool]) -> AfterValidator:
    def check(text: str) -> str:
        if not is_valid(text):
            raise ValueError
        return text

    return AfterValidator(check)


def _check_unique(keys: list[str]) -> list[str]:
    if len(set(keys)) != len(keys):
        raise ValueError
    return keys


def _parse_dial_address(text: str) -> str:
    try:
        return addresses.parse_dial(text)
    except ValueError as error:
        raise expected(addresses.EXPECTED_DIAL, f"{error}: ") from None


_Words = TypeVar("_Words")
#: A list of values of a `Literal`, as in `SomeOf[NodeState]`.
SomeOf = list[Annotated[_Words, _OneOf()]]
Switch = Annotated[bool, Strict(), Expected("true or false")]
Name = Annotated[
    str,
    _validator_from(labels.is_name),
    Field(json_schema_extra={"pattern": f"^{labels.NAME_PATTERN}$"}),
    Expected(labels.NAME_EXPECTED),
]
ProjectName = Annotated[
    str,
    _validator_from(projects.is_project_name),
    Field(json_schema_extra={"pattern": f"^{projects.PROJECT_PATTERN}$"}),
    Expected(projects.PROJECT_EXPECTED),
]
NameOrEmpty = Annotated[
    str,
    _validator_from(lambda text: not text or labels.is_name(text)),
    Field(json_schema_extra={"pattern": f"^({labels.NAME_PATTERN})?$"}),
    Expected(labels.NAME_EXPECTED),
]
QualifiedOrEmpty = Annotated[
    str,
    _validator_from(lambda text: not text or projects.is_qualified(text)),
    Field(
        json_schema_extra={
            "pattern": rf"^(({projects.PROJECT_PATTERN}\.\.)?{labels.NAME_PATTERN})?$"
        }
    ),
    Expected(labels.NAME_EXPECTED),
]
LabelKey = Annotated[str, _validator_from(labels.is_label_key), Expected(labels.KEY_EXPECTED)]
LabelValue = Annotated[str, _validator_from(labels.is_label_value), Expected(labels.VALUE_EXPECTED)]
Labels = Annotated[
    dict[LabelKey, LabelValue],
    Field(max_length=labels.LABELS_MAX),
    Expected(f"an object of at most {labels.LABELS_MAX} labels"),
]
LabelKeys = Annotated[
    list[LabelKey],
    Field(max_length=labels.LABELS_MAX, json_schema_extra={"uniqueItems": True}),
    AfterValidator(_check_unique),
    Expected(f"a list of at most {labels.LABELS_MAX} label keys, each once"),
]
Grants = Annotated[
    list[Annotated[str, _validator_from(grants.is_grant), Expected(grants.GRANT_EXPECTED)]],
    Field(max_length=grants.GRANTS_MAX, json_schema_extra={"uniqueItems": True}),
    AfterValidator(_check_unique),
    Expected(f"a list of at most {grants.GRANTS_MAX} grants, each once"),
]
DialAddress = Annotated[
    Annotated[str, Expected(addresses.EXPECTED_DIAL)], AfterValidator(_parse_dial_address)
]
