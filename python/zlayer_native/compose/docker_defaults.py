"""Finds where a Compose file relies on something that Docker provides without being asked."""

import re
from collections.abc import Sequence

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft

_PING = re.compile(
    r"(?:^|[;&|(]|-c |\b(?:until|while|if|exec) |! )\s*(?:\S*/)?(?:f?ping|traceroute)\s"
)
_NODE_ADDRESS = "write host.docker.internal in a private network, or else the node's address"
#: For a pattern in variables, commands and mounted files: what is missing, and what to do.
_MISSING = {
    r"\b172\.17\.0\.1\b": f"Docker's bridge does not exist here: {_NODE_ADDRESS}",
    r"\b(?:gateway\.docker\.internal|docker\.for\.\w+\.localhost)\b": (
        f"Docker Desktop's names do not resolve here: {_NODE_ADDRESS}"
    ),
    r"\bmknod\b": "containers lack the capability MKNOD: run the program without `image`",
    r"/\.dockerenv\b": "this file does not exist here: test for the variable REPLICA_DIR",
}
#: The same, for a service in its node's network.
_MISSING_ON_HOST = {
    r"\bhost\.docker\.internal\b": "it resolves only in a private network: write 127.0.0.1",
    r"\b127\.0\.0\.11\b": "only a private network has this resolver: import without --host-network",
}


def note_missing(drafts: Sequence[Draft], model: schema.Model) -> None:
    """Add a note for each default of Docker that a service visibly uses, and that is missing."""
    patterns = {name: _container_names(model, name) for name in model["services"]}
    for draft in drafts:
        commands = [" ".join(words) for words in draft.commands().values()]
        files = [re.sub(r"(?m)^\s*#.*", "", text) for text in draft.settings.values()]
        text = "\n".join([*draft.block("env").values(), *commands, *files])
        for pattern, problem in (_MISSING | ({} if draft.networks else _MISSING_ON_HOST)).items():
            if found := re.search(pattern, text):
                draft.note("defaults", f"it uses {found[0]}, and {problem}")
        for other in drafts:
            aliases = other.document.get("aliases", ())
            for name in sorted({*patterns[other.name].findall(text)} - {*aliases}):
                advice = f"write {other.name}, or add it to the `aliases` of {other.name}"
                draft.note("defaults", f"only Docker resolves the name {name}: {advice}")
        scripts = [line for file in files if file for line in file.splitlines()]
        if not draft.networks and any(map(_PING.search, [*commands, *scripts])):
            reason = (
                "which a container has only in a private network: import without --host-network"
            )
            draft.note("defaults", f"ping needs the capability NET_RAW, {reason}")


def _container_names(model: schema.Model, service: str) -> re.Pattern[str]:
    """Match the names that Docker derives for a service, such as `shop-db-1`, `db.shop_default`."""
    project = re.escape(model["name"])
    declared = model.get("networks", {}).items()
    networks = [
        (network or {}).get("name") or f"{model['name']}_{key}" for key, network in declared
    ]
    domains = "|".join(map(re.escape, networks or [f"{model['name']}_default"]))
    numbered = rf"{project}[-_]{re.escape(service)}[-_]\d+"
    own = filter(None, (service, model["services"][service].get("container_name")))
    hosts = "|".join([numbered, *map(re.escape, own)])
    return re.compile(rf"(?<![\w.-])(?:(?:{hosts})\.(?:{domains})|{numbered})(?![\w-])")
