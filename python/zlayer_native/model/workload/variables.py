"""`${NAME}` in a service's `exec` and `env`: which references are substituted, and which not."""

import re
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Any

from zlayer_native.model.scalars.projects import PROJECT_VARIABLE
lazy from zlayer_native.model.workload.workload import Workload

#: `${NAME}`, or its escape `$${NAME}`.
_REFERENCE = re.compile(r"(?P<escape>\$?)\$\{(?P<name>[A-Za-z_][A-Za-z0-9_]*)\}")
#: Like `_REFERENCE`, but also `${NAME:-}`, and the start of `${NAME:-default}` and the like.
_ANY_REFERENCE = re.compile(
    r"(?P<escape>\$?)\$\{(?P<name>[A-Za-z_][A-Za-z0-9_]*)(?P<end>\}|:-\}|:?[-?+=])"
)
_REQUIRED, _OPTIONAL = "}", ":-}"
_NOT_GIVEN = "because the command gets no such variable"
#: `$PORT_HTTP`, which only a shell would replace.
_BARE = re.compile(r"\$((?:PORT|ZLAYER|TASK|VOLUME)_[A-Z0-9_]+|REPLICA_ADDRESS\b)")
#: Options after which a shell or an interpreter takes a script, with variables of its own.
_SCRIPT_OPTION = re.compile(r"-[a-z]*[ce]")
_SHELL = re.compile(r"([bd]?a|k|z|fi|t?c)?sh")
_INTERPRETER = re.compile(rf"{_SHELL.pattern}|(python|pypy|perl|ruby|lua)[\d.]*|node|julia|Rscript")
#: Programs that take a script as a plain argument, or after an option of their own.
_SCRIPT_RUNNER = re.compile(
    r"ssh|pdsh|clush|su|runuser|tmux|watch|parallel|hyperfine|concurrently|nodemon|socat|php"
)
#: Syntax that shows a word to be a shell's script, whichever program gets it.
_SHELL_SYNTAX = re.compile(r" (&&|\|\|?) |[;\n]\s*(do|then|exec)\s|^#!/")
_CODE_OPTION = re.compile(r"-[A-Za-z]*[ceE][a-z]*|--eval")

#: Prefixes of the variables that the cluster sets for a replica.
GIVEN_PREFIXES = ("PORT_", "ZLAYER_")
#: Prefix of the variables in which `sbatch` stores what `squeue` shows of a job.
SBATCH_FACTS_PREFIX = "SBATCH_JOB_"
#: The IP address of the replica's node, or its own in a private network.
ADDRESS = "REPLICA_ADDRESS"
#: The replica's GPUs by number, for programs that can't read UUIDs.
GPU_INDICES = "ZLAYER_DEVICES_GPU_INDICES"
_REPLICA_VARIABLES = frozenset(
    f"ZLAYER_{name}" for name in ("FENCE", "NODE_ID", "REPLICA", "SERVICE", "SLOT", "VERSION")
)
#: Variables that a process may get from its account, its worker or its requirements.
_AMBIENT_VARIABLES = frozenset(
    "CONDA_PREFIX CUDA_DEVICE_ORDER CUDA_VISIBLE_DEVICES HOME HOSTNAME LANG LANGUAGE LC_ALL"  # noqa: SIM905
    " LD_LIBRARY_PATH LOGNAME PATH PYTHONPATH REPLICA_PACKAGES SHELL TZ USER VIRTUAL_ENV".split()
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


def substituted_variables(text: str) -> set[str]:
    """Return the variables that a text names as `${NAME}`, which a worker replaces."""
    return {match["name"] for match in _REFERENCE.finditer(text) if not match["escape"]}


def device_variable(kind: str) -> str:
    """Return the variable that holds the ids of a replica's devices of one kind."""
    return f"ZLAYER_DEVICES_{_upper(kind)}"


def _upper(name: str) -> str:
    return re.sub(r"[^A-Z0-9]", "_", name.upper())


def fill(text: str, known: Mapping[str, str], *, strict: bool = False) -> str:
    """Replace `${NAME}` by its value and `$${NAME}` by `${NAME}`; leave unknown names alone.

    With `strict`, the escape works for every name, and `${NAME:-}` is empty for an unknown one.
    """

    def substitute(match: re.Match[str]) -> str:
        name, end = match["name"], match["end"]
        if not strict and (end != _REQUIRED or name not in known):
            return match[0]
        if match["escape"]:
            return match[0][1:]
        if end == _OPTIONAL:
            return known.get(name, "")
        return known.get(name, match[0]) if end == _REQUIRED else match[0]

    return _ANY_REFERENCE.sub(substitute, text)


def unset_names(text: str, known: Container[str]) -> list[str]:
    """Return the names in a text's `${NAME}` that have no value."""
    names = (match["name"] for match in _REFERENCE.finditer(text) if not match["escape"])
    return [name for name in names if name not in known]


def escape_others(text: str, known: Container[str]) -> str:
    """Escape all references but a `${NAME}` of these names, so that the program gets them."""

    def escape(match: re.Match[str]) -> str:
        return match[0] if match["end"] == _REQUIRED and match["name"] in known else f"${match[0]}"

    return _ANY_REFERENCE.sub(escape, text)


def given_variables(service: Workload) -> set[str]:
    """Return the variables that the cluster substitutes in the values of `env`."""
    given = {
        *_REPLICA_VARIABLES,
        ADDRESS,
        PROJECT_VARIABLE,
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


def unresolved_references(service: Workload) -> Iterator[tuple[str, str]]:
    """Yield each key with a reference that the cluster would not substitute, and the reason."""
    given = given_variables(service)
    known = {*given, *service.env, *_AMBIENT_VARIABLES}
    for name, value in service.env.items():
        for match in _unescaped(value):
            is_given = match["name"] in given or match["name"] == name
            # `${NAME:-}` must not hide a value that the program does get.
            is_unset = match["end"] == _OPTIONAL and match["name"] not in known
            if reason := _operator_reason(match):
                yield f"env.{name}", reason
            elif not (is_given or is_unset):
                sources = f"secrets, the cluster's variables for this {service.noun}, and {name}"
                yield f"env.{name}", _unknown_reason(match, f"because it can only use {sources}")
    for path, words in service._commands():
        scripts = script_like_positions(words)
        # All replicas share the result of a build, so it gets no variable of a single replica.
        names = known - given | {*service.env_from_secret} if path == ("build",) else known
        for index, word in enumerate(words):
            reasons = (
                _script_reasons(word, names)
                if index in scripts
                else _word_reasons(word, names, has_image=bool(service.image))
            )
            yield from ((".".join(map(str, path)), reason) for reason in reasons)


def _script_reasons(script: str, known: set[str]) -> Iterator[str]:
    """Check a script, which has variables of its own."""
    for name in unset_names(script, known):
        if name.startswith(GIVEN_PREFIXES):
            yield f"${{{name}}} has no value, {_NOT_GIVEN}: if the script sets it, write ${name}"


def _word_reasons(word: str, known: set[str], *, has_image: bool) -> Iterator[str]:
    """Check a word that no shell reads. Only a worker knows the variables of an image."""
    for match in _unescaped(word):
        may_exist = has_image and not match["name"].startswith(GIVEN_PREFIXES)
        if reason := _operator_reason(match):
            yield reason
        elif match["end"] == _REQUIRED and not (match["name"] in known or may_exist):
            yield _unknown_reason(match, _NOT_GIVEN)
    for match in _BARE.finditer(word):
        if match[1] in known or not has_image:
            yield f"{match[0]} is not substituted without a shell: write ${{{match[1]}}}"


def _unescaped(text: str) -> Iterator[re.Match[str]]:
    return (match for match in _ANY_REFERENCE.finditer(text) if not match["escape"])


def _operator_reason(match: re.Match[str]) -> str:
    if match["end"] in (_REQUIRED, _OPTIONAL):
        return ""
    shown = f"{match[0]}…}}"  # Without its default, which may be a password.
    return f"{shown} is not substituted without a shell: write the value, or ${shown} for this text"


def _unknown_reason(match: re.Match[str], cause: str) -> str:
    return f"{match[0]} has no value, {cause}: write the value, or ${match[0]} for this text"


def needs_strict_worker(service: Workload) -> bool:
    """Return whether a workload has references that only `fill` with `strict` substitutes."""
    given = given_variables(service)
    texts = [(value, {*given, name}) for name, value in service.env.items()]
    for _, words in service._commands():
        scripts, known = script_like_positions(words), {*given, *service.env}
        texts += [(word, known) for index, word in enumerate(words) if index not in scripts]
    values = ((text, dict.fromkeys(names, "")) for text, names in texts if "${" in text)
    return any(fill(text, known) != fill(text, known, strict=True) for text, known in values)


def _texts(service: Workload) -> Iterator[str]:
    yield from service.env.values()
    yield from (word for _, words in service._commands() for word in words)


def addresses_used(service: Workload, need: str) -> set[str]:
    """Return the variables in a workload's commands and `env` that name this need's address."""
    names = (match["name"] for text in _texts(service) for match in _ANY_REFERENCE.finditer(text))
    return {name for name in names if re.fullmatch(f"{_upper(need)}_(HOST|PORT_.+)", name)}


def missing_address(service: Workload, need: str, needed: Mapping[str, Any]) -> str | None:
    """Describe the address variables that a workload uses, and that `need` does not provide.

    `needed` is the declaration of `need`.
    """
    required = {name for text in _texts(service) for name in unset_names(text, service.env)}
    used = addresses_used(service, need) & required - {*service.env_from_secret}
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


def script_like_positions(words: Sequence[str]) -> set[int]:
    """Like `script_positions`, but also words that may be code, as in `ssh HOST SCRIPT`."""
    scripts = script_positions(words)
    positions = set(scripts)
    has_runner = False
    for index, word in enumerate(words):
        if _SCRIPT_OPTION.fullmatch(word):
            positions.add(index + 1)
        if _SHELL_SYNTAX.search(word) or (has_runner and len(word.split()) > 1):
            positions.add(index)
        program = word.rpartition("/")[2]
        # The script of `sh -c` may run its arguments, as in `eval "$1"`.
        has_runner |= bool(
            _SCRIPT_RUNNER.fullmatch(program) or (scripts and _SHELL.fullmatch(program))
        )
    return positions
