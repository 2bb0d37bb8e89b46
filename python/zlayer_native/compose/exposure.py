"""Warns of ports that are private under Compose, but open on the host's network."""

from collections.abc import Sequence

from zlayer_native.compose.draft import Draft, Notes
from zlayer_native.compose.ports import Ports

_WARNING = (
    "warning: containers use their node's network, so whoever reaches a node reaches every port"
    " that they listen on, whether or not it is published; by default, `import` keeps ports private"
)
_ADVICE = "close it in the nodes' firewall to all but the other nodes"


def exposure(drafts: Sequence[Draft], ports: Ports) -> list[str]:
    """Return warnings about ports that the host's network exposes; none if Compose used it too."""
    private = [draft for draft in drafts if draft.peek("network_mode") != "host"]
    services = [draft for draft in private if not draft.is_job]
    notes = Notes()
    for draft in services:
        for number in ports.private(draft):
            text = f"this port was private, and is now open on the node: {_ADVICE}"
            notes.add("expose", f"{draft.name}:{number}", text)
    for draft in services:
        if draft.store_port and not _has_secret(draft):
            text = "no password was found for this data store: set one before you apply"
            notes.add("expose", draft.name, text)
        if not draft.block("ports"):
            text = f"no port is known; if the program listens on one, {_ADVICE}"
            notes.add("expose", draft.name, text)
    return [_WARNING, *notes.lines()] if private else []


def _has_secret(draft: Draft) -> bool:
    files = draft.block("files").values()
    return bool(draft.block("env_from_secret")) or any("secret" in file for file in files)
