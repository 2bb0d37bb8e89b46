"""`${NAME}` in a service's `exec` and `env`: which references are substituted, and which not."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from zlayer_native.model.workload.workload import Workload

#: `${NAME}`, or its escape `$${NAME}`.
_REFERENCE = re.compile(r"(?P<escape>\$?)\$\{(?P<name>[A-Za-z_][A-Za-z0-9_]*)\}")
#: The start of `${NAME:-default}` and the like, which only a shell would replace.
_WITH_OPERATOR = re.compile(r"(?<!\$)\$\{[A-Za-z_][A-Za-z0-9_]*:?[-?+=]")
#: `$PORT_HTTP`, which only a shell would replace.
_BARE = re.compile(r"\$((?:PORT|ZLAYER|TASK|VOLUME)_[A-Z0-9_]+|REPLICA_ADDRESS\b)")
#: Options after which a shell or an interpreter takes a script, with variables of its own.
_SCRIPT_OPTION = re.compile(r"-[a-z]*[ce]")
_INTERPRETER = re.compile(
    r"([bd]?a|k|z|fi|t?c)?sh|(python|pypy|perl|ruby|lua)[\d.]*|node|julia|Rscript"
)
_CODE_OPTION = re.compile(r"-[A-Za-z]*[ceE][a-z]*|--eval")

#: Prefixes of the variables that the cluster sets for a replica.
GIVEN_PREFIXES = ("PORT_", "ZLAYER_")
#: The IP address of the replica's node, or its own in a private network.
ADDRESS = "REPLICA_ADDRESS"
#: The replica's GPUs by number, for programs that can't read UUIDs.
GPU_INDICES = "ZLAYER_DEVICES_GPU_INDICES"
_REPLICA_VARIABLES = frozenset(
    f"ZLAYER_{name}" for name in ("FENCE", "NODE_ID", "REPLICA", "SERVICE", "SLOT", "VERSION")
)
#: Variables that a process usually gets from its account or its worker.
_AMBIENT_VARIABLES = frozenset(
    ("CUDA_VISIBLE_DEVICES", "HOME", "LANG", "LC_ALL", "LOGNAME", "PATH", "SHELL", "TZ", "USER")
)


def port_variable(name: str) -> str:
    """Return the variable that holds a port, such as `PORT_HTTP`."""
    return f"PORT_{_upper(name)}"


def volume_variable(name: str) -> str:
    """Return the variable that holds the path of a volume, such as `VOLUME_DATA`."""
    return f"VOLUME_{_upper(name)}"


def referenced_variables(words: Iterable[str]) -> set[str]:
    """Return the variables that a command names, as `${NAME}` or as a shell's `$NAME`."""
    return set(re.findall(r"\$\{?(\w+)", " ".join(words)))


def device_variable(kind: str) -> str:
    """Return the variable that holds the ids of a replica's devices of one kind."""
    return f"ZLAYER_DEVICES_{_upper(kind)}"


def _upper(name: str) -> str:
    return re.sub(r"[^A-Z0-9]", "_", name.upper())


def fill(text: str, known: Mapping[str, str]) -> str:
    """Replace `${NAME}` by its value and `$${NAME}` by `${NAME}`; leave unknown names alone."""

    def substitute(match: re.Match[str]) -> str:
        if match["name"] not in known:
            return match[0]
        return match[0][1:] if match["escape"] else known[match["name"]]

    return _REFERENCE.sub(substitute, text)


def given_variables(service: Workload) -> set[str]:
    """Return the variables that the cluster substitutes in the values of `env`."""
    given = {
        *_REPLICA_VARIABLES,
        ADDRESS,
        *service._own_variables(),
        *(["REPLICA_ARTIFACT"] if service.artifact else []),
        *service.env_from_secret,
        *(["REPLICA_FILES"] if service.files else []),
        *(["REPLICA_IDENTITY"] if service.allow else []),
        *map(port_variable, service.ports),
        *map(volume_variable, service.volumes),
        *map(device_variable, service.resources.devices),
        *([GPU_INDICES] if "gpu" in service.resources.devices else []),
    }
    given.update(*(addresses_used(service, need) for need in service.needs))
    return given


def variable_warnings(service: Workload) -> Iterator[str]:
    """Yield a warning for each text with references that will not be substituted."""
    given = given_variables(service)
    for name, value in service.env.items():
        if unresolved := _unresolved(value, {*given, name}.__contains__):
            yield (
                f"env.{name}: {unresolved} is passed on as written; only ${{NAME}} of a secret,"
                f" of a variable that the cluster gives this {service.noun}, or of {name} is"
                " substituted"
            )
    known = {*given, *service.env, *_AMBIENT_VARIABLES}
    for path, words in service._commands():
        if unresolved := _unresolved_in_command(words, known):
            key = ".".join(map(str, path))
            advice = f"${{NAME}} with the name of one of this {service.noun}'s ports or variables"
            if (bare := _BARE.fullmatch(unresolved)) and bare[1] in known:
                advice = f"${{{bare[1]}}}"
            yield f"{key}: {unresolved} is passed on as written; write {advice}"


def addresses_used(service: Workload, need: str) -> set[str]:
    """Return the variables in a workload's commands and `env` that name this need's address."""
    texts = (*service.env.values(), *(word for _, words in service._commands() for word in words))
    names = (match["name"] for text in texts for match in _REFERENCE.finditer(text))
    return {name for name in names if re.fullmatch(f"{_upper(need)}_(HOST|PORT_.+)", name)}


def address_warning(service: Workload, need: str, needed: Mapping[str, Any]) -> str | None:
    """Warn if a workload uses address variables that the service or job `need` does not provide.

    `needed` is the declaration of `need`.
    """
    used = addresses_used(service, need) - {*service.env, *service.env_from_secret}
    given = [f"{_upper(need)}_{port}" for port in ("HOST", *map(port_variable, needed["ports"]))]
    networks = needed.get("network", ())
    shares_network = {*service.network} & ({networks} if isinstance(networks, str) else {*networks})
    if needed["kind"] == "job":
        reason = "is a job, and has no address"
    elif networks and not shares_network:
        reason = f"is in a private network that this {service.noun} is not in: add it to `network`"
    elif (count := needed.get("replicas") or 1) > 1:
        reason = (
            f"has {count} replicas, and gives new dependants no address; use a route or discovery"
        )
    else:
        used -= {*given}
        reason = f"gives only {_format_variables(given)}"
    return f"{_format_variables(sorted(used))}: {need} {reason}" if used else None


def _format_variables(names: Iterable[str]) -> str:
    return ", ".join(f"${{{name}}}" for name in names)


def script_positions(words: Sequence[str]) -> set[int]:
    """Return the indexes of a command's words that are code, as after `sh -c`."""
    positions = set()
    has_interpreter = False
    is_code_next = False
    for index, word in enumerate(words):
        if is_code_next and not word.startswith("-"):
            positions.add(index)
            is_code_next = words[index - 1].endswith("o")  # As in `bash -e -o pipefail`.
        is_code_next |= has_interpreter and bool(_CODE_OPTION.fullmatch(word))
        # Options after an interpreter's script belong to the script, not to the interpreter.
        has_interpreter &= (
            word.startswith(("-", "+"))
            or words[index - 1] in ("-W", "-X")
            or (words[index - 1][:1] + words[index - 1][-1:]).lower() == "-o"
        )
        has_interpreter |= bool(_INTERPRETER.fullmatch(word.rpartition("/")[2]))
    return positions


def _unresolved_in_command(words: tuple[str, ...], known: set[str]) -> str:
    text = " ".join(words)
    if any(_SCRIPT_OPTION.fullmatch(word) for word in words):
        text = _WITH_OPERATOR.sub("", text)
        return _unresolved(text, lambda name: name in known or not name.startswith(GIVEN_PREFIXES))
    bare = (match[0] for match in _BARE.finditer(text))
    return ", ".join(filter(None, (_unresolved(text, known.__contains__), *bare)))


def _unresolved(text: str, is_known: Callable[[str], bool]) -> str:
    """List the references in a text that will not be substituted."""
    plain = (match[0] for match in _REFERENCE.finditer(text) if not is_known(match["name"]))
    # Show `${NAME:-default}` without its default, which may be a password.
    others = (f"{start}…}}" for start in _WITH_OPERATOR.findall(text))
    return ", ".join(dict.fromkeys((*plain, *others)))
