"""Base of every model: frozen, strict about keys, and failing with `ConfigError`."""

from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ConfigDict, ValidationError, model_validator

from zlayer_native.model.reporting.error_messages import as_config_error
from zlayer_native.model.reporting.problems import is_null


class Model(BaseModel):
    """A frozen value: equal by its fields, hashable, picklable.

    Raises:
        ConfigError: at construction, with a line for each problem.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", validate_default=True)

    if not TYPE_CHECKING:  # Type checkers see the signature that pydantic makes from the fields.

        def __init__(self, **data: Any) -> None:
            try:
                super().__init__(**data)
            except ValidationError as error:
                raise as_config_error(error, type(self), data) from None

        # Lets pydantic bypass this method for nested models, so that an error keeps its path.
        __init__.__pydantic_base_init__ = True

    def __setstate__(self, state: dict[Any, Any]) -> None:
        """Unpickle; keys that the pickle's release did not have get their defaults."""
        known = state["__dict__"]
        values = {
            key: known[key] if key in known else field.get_default(call_default_factory=True)
            for key, field in type(self).model_fields.items()
        }
        super().__setstate__({**state, "__dict__": values})

    @model_validator(mode="before")
    @classmethod
    def _drop_nulls(cls, data: Any) -> Any:
        """Read null as "not set" in every field that has a default."""
        if not isinstance(data, dict):
            return data
        fields = cls.model_fields
        optional = {key for key in data if key in fields and not fields[key].is_required()}
        return {
            key: value for key, value in data.items() if key not in optional or not is_null(value)
        }
