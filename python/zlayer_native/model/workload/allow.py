"""The key `allow`: the grants of each replica's own identity."""

from typing import Annotated

from pydantic import BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.scalars.grants import GRANT_EXPECTED, GRANTS_MAX, is_grant

#: Maximum characters of an invalid value that an error shows.
_SHOWN_MAX = 64


def _grants(value: object) -> tuple[str, ...]:
    """Return the grants sorted and deduplicated, so that their order creates no new version."""
    if not isinstance(value, list | tuple):
        raise field_error("not a list", 'a list of grants, such as [services:read, "kv:rw:api/"]')
    if len(value) > GRANTS_MAX:
        raise field_error(f"{len(value)} grants", f"at most {GRANTS_MAX}")
    for grant in value:
        if not isinstance(grant, str):
            raise field_error("an entry is not text", 'a grant in quotes, such as "kv:r:"')
        if not is_grant(grant):
            raise field_error(f"unknown grant {grant[:_SHOWN_MAX]!r}", GRANT_EXPECTED)
    return tuple(sorted(set(value)))


Grants = Annotated[tuple[str, ...], BeforeValidator(_grants)]
