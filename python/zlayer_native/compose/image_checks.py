"""Completes a service's `healthcheck` with the `HEALTHCHECK` of its image, as Docker does."""

from collections.abc import Sequence
from typing import Any

from zlayer_native.compose.draft import Draft
from zlayer_native.compose.images import ImageConfig, Images
from zlayer_native.errors import ConfigError

_DURATIONS = {"Interval": "interval", "Timeout": "timeout", "StartPeriod": "start_period"}


def add_image_checks(drafts: Sequence[Draft], images: Images) -> None:
    """Copy the image's health check to each service that has no test and does not disable it."""
    unchecked = [
        draft
        for draft in drafts
        if not (draft.is_job or draft.peek("healthcheck.test") or draft.peek("healthcheck.disable"))
    ]
    for draft, lookup in images.look_up(unchecked):
        healthcheck = draft.take("healthcheck") or {}
        try:
            check = _check_of(lookup.result())
        except ConfigError as error:
            advice = "if it has a HEALTHCHECK, put that into `health.exec`"
            draft.note("healthcheck", f"the image was not read ({error}): {advice}")
            if any(healthcheck.values()):
                draft.note("healthcheck", "left out; it has no test of its own")
            continue
        if check:
            draft.left["healthcheck"] = check | {
                key: value for key, value in healthcheck.items() if value
            }
            draft.note("healthcheck", "`health` is a copy of the image's present HEALTHCHECK")
        elif any(healthcheck.values()):
            draft.note("healthcheck", "left out; neither it nor the image has a test")


def _check_of(config: ImageConfig) -> dict[str, Any]:
    """Return an image's check in Compose's form; it is empty if there is none."""
    check = config.get("Healthcheck")
    if not isinstance(check, dict) or check.get("Test") in (None, [], ["NONE"]):
        return {}
    match check["Test"], config.get("Shell") or ["/bin/sh", "-c"]:
        case ["CMD-SHELL", script], [*shell]:
            words = [*shell, script]
        case ["CMD", *words], _:
            pass
        case _:
            words = []
    numbers = {key: check[key] for key in (*_DURATIONS, "Retries") if check.get(key)}
    has_numbers = all(isinstance(number, int) and 0 < number < 2**63 for number in numbers.values())
    if not (words and all(isinstance(word, str) for word in words) and has_numbers):
        raise ConfigError("its check is malformed")
    durations = {
        our_key: f"{numbers[key]}ns" for key, our_key in _DURATIONS.items() if key in numbers
    }
    return {"test": ["CMD", *words], "retries": numbers.get("Retries"), **durations}
