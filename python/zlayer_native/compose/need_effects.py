"""What `needs` does beyond Compose's `depends_on`: it waits for health, and it sets variables."""

import re
from collections.abc import Mapping, Sequence

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.images import Images
from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.file_vars import REFERENCE as FILE_VARIABLE
from zlayer_native.model.workload.variables import escape_others, script_like_positions


def settle_waits(drafts: Sequence[Draft], services: Mapping[str, schema.Service]) -> None:
    """Note each wait that is longer than in Compose, and remove those that may never end."""
    by_name = {draft.name: draft for draft in drafts}
    for draft in drafts:
        declared = services[draft.name].get("depends_on", {})
        for name in [*draft.document["needs"]]:
            needed = by_name[name]
            if name not in declared:
                draft.note("depends_on", f"it also waits for {name}, which it names as a host")
            elif declared[name].get("condition", "service_started") == "service_started":
                _settle_started(draft, needed, by_name)


def _settle_started(draft: Draft, needed: Draft, by_name: Mapping[str, Draft]) -> None:
    if not (needed.is_job or needed.document.get("health")):
        return
    goal = "has succeeded" if needed.is_job else "is healthy"
    # On the host's network, a name resolves only if it is among the needs.
    if draft.networks and draft.name in _reached_by(needed, by_name):
        needs = dict.fromkeys([*draft.document["needs"], *needed.document["needs"]])
        draft.document["needs"] = [name for name in needs if name != needed.name]
        reason = f"{needed.name} may need it before it {goal}"
        draft.note("depends_on", f"it does not wait for {needed.name}, because {reason}")
    else:
        effect = f"it waits until {needed.name} {goal}, and not only until it has started"
        advice = f"if {needed.name} needs it for that, delete {needed.name} from its `needs`"
        draft.note("depends_on", f"{effect}; {advice}")


def _reached_by(start: Draft, by_name: Mapping[str, Draft]) -> set[str]:
    """Return the services that a service connects to, directly or through others."""
    reached: set[str] = set()
    pending = [start.name]
    while pending:
        new = by_name[pending.pop()].hosts - reached
        reached |= new
        pending += new
    return reached


def settle_variables(drafts: Sequence[Draft], images: Images) -> None:
    """Keep the variables of an image that `needs` would replace; note those that it may."""
    by_name = {draft.name: draft for draft in drafts}
    added = {}
    for draft in drafts:
        addresses = _address_variables(draft, by_name)
        declared = {*draft.block("env"), *draft.block("env_from_secret")}
        added[draft.name] = [name for name in addresses if name not in declared]
        _escape_references(draft, addresses)
    uncertain: dict[str, list[str]] = {}
    for draft, lookup in images.look_up([draft for draft in drafts if added[draft.name]]):
        try:
            of_image = {str(item).partition("=")[0] for item in lookup.result().get("Env") or ()}
        except ConfigError, TypeError:  # It was not read, or is malformed.
            # The address of a data store, or of a host that it names, is what the program wants.
            others = (by_name[name] for name in draft.document["needs"] if name not in draft.hosts)
            hosts = (_variable(other, "host") for other in others if not other.store_port)
            uncertain[draft.name] = [name for name in hosts if name in added[draft.name]]
        else:
            kept = (name for name in added[draft.name] if name in of_image)
            draft.block("env").update({name: f"${{{name}}}" for name in kept})
    names = ", ".join(sorted({name for own in uncertain.values() for name in own}))
    advice = "if the image sets one too, `NAME: ${NAME}` in `env` keeps its value"
    for service in filter(uncertain.get, uncertain):
        by_name[service].note("environment", f"`needs` sets {names}; {advice}")


def _variable(needed: Draft, end: str) -> str:
    return re.sub("[-.]", "_", f"{needed.name}_{end}").upper()


def _address_variables(draft: Draft, by_name: Mapping[str, Draft]) -> list[str]:
    names = []
    for needed in (by_name[name] for name in draft.document["needs"]):
        if "kind" not in needed.document and needed.document.get("replicas", 1) == 1:
            suffixes = ["host", *(f"port_{port}" for port in needed.block("ports"))]
            names += [_variable(needed, end) for end in suffixes]
    return names


def _escape_references(draft: Draft, addresses: Sequence[str]) -> None:
    """Escape a `${DB_HOST}` or an unknown `${NAME}` that Compose passes on to the program.

    References to secrets, to the variable itself, and in commands to any declared variable, have
    already been dealt with.
    """
    env = draft.block("env")
    for name in {*addresses} - draft.block("env_from_secret").keys():
        reference = f"${{{name}}}"
        for key in env.keys() - {name}:
            env[key] = env[key].replace(reference, f"${reference}")
        for words in () if name in env else draft.commands().values():
            words[:] = [word.replace(reference, f"${reference}") for word in words]
    escaped = {*addresses, *draft.block("env_from_secret")}
    for key in env:
        env[key] = _escape_file_variables(escape_others(env[key], {*escaped, key}))
    for words in draft.commands().values():
        scripts = script_like_positions(words)
        words[:] = [
            _escape_file_variables(
                word if index in scripts else escape_others(word, {*escaped, *env})
            )
            for index, word in enumerate(words)
        ]


def _escape_file_variables(text: str) -> str:
    return FILE_VARIABLE.sub(lambda match: f"${match[0]}", text)
