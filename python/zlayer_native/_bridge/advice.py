"""The suggested commands in error messages. Wraps `rust/zlayer-py/src/advice.rs`."""

import json

from zlayer_native import _native
lazy from zlayer_native.model.generated.services import Advice


def advice_in(message: str) -> list[Advice]:
    """Return the commands that an error message suggests, as structured data."""
    advice: list[Advice] = json.loads(_native.advice_in(message))
    return advice
