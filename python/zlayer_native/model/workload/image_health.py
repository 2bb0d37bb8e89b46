"""The warning that an image's `HEALTHCHECK` is not run. Workers write it; `apply` repeats it."""

from collections.abc import Mapping
from typing import Any

#: The warning is short, because all warnings about a replica share its `detail` of 256 bytes.
CHECK_NOT_RUN = "warning: the image's HEALTHCHECK is not run: put it into `health.exec`"


def health_warning(replica: Mapping[str, Any], image: Mapping[str, Any]) -> str:
    """Return the warning if an image has a check and the service has none; otherwise ""."""
    check = image.get("Healthcheck")
    has_check = isinstance(check, dict) and check.get("Test") not in (None, [], ["NONE"])
    is_unchecked = replica.get("lane") is None and not replica["spec"].get("health")
    return CHECK_NOT_RUN if has_check and is_unchecked else ""
