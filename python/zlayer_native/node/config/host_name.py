"""The default name of a node."""

import re
import socket

from zlayer_native.model.scalars.labels import is_name

_NAME_CHARACTERS_MAX = 63
_FALLBACK_NAME = "node"  # Fallback for a host name that has no valid character.


def host_name() -> str:
    """Return this host's name, made a valid node name."""
    text = re.sub(r"[^a-z0-9_.-]+", "-", socket.gethostname().lower())
    name = re.sub(r"\.{2,}", ".", text)[:_NAME_CHARACTERS_MAX].strip("-_.")
    return name if is_name(name) else _FALLBACK_NAME
