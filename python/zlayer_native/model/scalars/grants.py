"""Grants: what a worker or a client may ask the cluster for beyond its own session."""

from __future__ import annotations

import re

#: Maximum grants of one identity.
GRANTS_MAX = 32
#: The forms of a grant, for messages and help.
GRANT_FORMS = (
    "kv:r:PREFIX, kv:rw:PREFIX, lock:PREFIX, elect:PREFIX, nodes:read, services:read or events:read"
)
GRANT_EXPECTED = f"a grant: {GRANT_FORMS}"

_GRANT = re.compile(r"(kv:rw?|lock|elect):[!-~]{0,256}|(nodes|services|events):read")


def is_grant(text: str) -> bool:
    """Return whether a text is a grant, such as `kv:rw:app/`; its prefix may be empty."""
    return _GRANT.fullmatch(text) is not None
