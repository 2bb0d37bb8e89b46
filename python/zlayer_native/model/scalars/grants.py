"""Grants: what a worker or a client may ask the cluster for beyond its own session."""

import re

from zlayer_native.model.limits import KEY_BYTES_MAX
from zlayer_native.model.scalars.keys import is_key_text

#: Maximum grants of one identity.
GRANTS_MAX = 32
#: The forms of a grant, for messages and help.
GRANT_FORMS = (
    "kv:r:PREFIX, kv:rw:PREFIX, lock:PREFIX, elect:PREFIX, nodes:read, services:read or events:read"
)
GRANT_EXPECTED = f"a grant: {GRANT_FORMS}"

_GRANT = re.compile(r"(?:kv:rw?|lock|elect):(.*)|(?:nodes|services|events):read")


def is_grant(text: str) -> bool:
    """Return whether a text is a grant, such as `kv:rw:app/`; its prefix may be empty."""
    grant = _GRANT.fullmatch(text)
    return grant is not None and is_key_text(grant[1] or "", KEY_BYTES_MAX)
