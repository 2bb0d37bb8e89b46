"""Resolves Compose files by running `docker compose config`, which needs no Docker engine."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

from zlayer_native.compose import schema
from zlayer_native.compose.raw_files import read_raw
from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.redaction import shown_path
from zlayer_native.model.scalars import passwords

#: Time limit of one call of Compose.
_SECONDS_MAX = 120
_INSTALL = "install Docker Compose 2 or newer; it needs no Docker engine for this"
#: `$$`, `$NAME`, or the start of `${NAME…}` with the operator that gives it a default.
VARIABLE = re.compile(r"\$\$|\$\{?(?P<name>[A-Za-z_]\w*)(?P<default>:?[-+])?", re.ASCII)
#: The placeholder that Compose gets instead of a password, which shows where the password is used.
STAND_IN = re.compile(r"zlayerstandin[a-j]+z")
_UNSET = re.compile(r'The \\?"(\w+)\\?" variable is not set')
#: Error messages of Compose that continue with a value, which may be a password.
_VALUE_FOLLOWS = re.compile(
    r"(unterminated quoted value|in variable name|[Ii]nvalid template|cannot unmarshal !!\w+"
    r"|cannot construct !!\w+|unknown anchor|invalid containerPort|invalid hostPort).*"
)
_QUOTED = re.compile(r"""(\w+:? )?("[^"]*"|'[^']*'|`[^`]*`)""")
#: Words after which Compose quotes a name, and not a value.
_BEFORE_NAME = re.compile(
    r"(service|volume|network|secret|config|file|property|properties|profile|key):? "
)


@dataclass(frozen=True)
class Project:
    """A Compose project, as Compose has resolved it.

    Attributes:
        model: the resolved files, with placeholders in place of the passwords in `variables`.
        written: the same before variables are replaced, with the services of all profiles.
        variables: the value of each variable that the files use; None if it is not set.
        stand_ins: for each placeholder, the name of the variable that it replaces.
        blank: variables that Compose has replaced by an empty text.
        folder: the project's folder.
    """

    model: schema.Model
    written: schema.Written
    folder: Path
    variables: Mapping[str, str | None] = field(default_factory=dict)
    stand_ins: Mapping[str, str] = field(default_factory=dict)
    blank: Sequence[str] = ()


def read_project(
    files: Sequence[Path], env_files: Sequence[Path] = (), profiles: Sequence[str] = ()
) -> Project:
    """Ask Compose about these files, of which later ones override earlier ones.

    Raises:
        ConfigError: a file is missing, there is no Compose, or it refuses the files.
    """
    for file in (*files, *env_files):
        if not file.is_file():
            problem = "is a folder; name the file in it" if file.is_dir() else "no such file"
            raise ConfigError(f"{shown_path(str(file))}: {problem}")
    folder = files[0].absolute().parent
    label = shown_path(str(files[0]))
    compose = [*_find_compose(label), *(f"--env-file={item.absolute()}" for item in env_files)]
    with_files = [*compose, *(f"--file={item.absolute()}" for item in files)]
    with_files += (f"--profile={profile}" for profile in profiles)

    written, uses = _read_uninterpolated(label, with_files, files)
    sources = [*written.get("secrets", {}).values(), *written.get("configs", {}).values()]
    names = {use["name"] for use in uses}
    names |= {name for source in sources if (name := (source or {}).get("environment"))}
    variables = _values(label, [*compose, f"--project-directory={folder}"], names)
    required = {use["name"] for use in uses if not use["default"]}
    hidden = sorted(
        name
        for name in {use["name"] for use in uses}
        if (variables[name] or (variables[name] is None and name in required))
        # A lower-case name is more likely the tail of a password that contains `$`.
        and not (variables[name] is None and name != name.upper())
        and passwords.is_password(name, variables[name] or "")
    )
    stand_ins = {_stand_in(number): name for number, name in enumerate(hidden)}
    model, warnings = _config(
        label, with_files, env={name: value for value, name in stand_ins.items()}
    )
    blank = sorted(set(_UNSET.findall(warnings)))
    return Project(_unescaped(model), written, folder, variables, stand_ins, blank)


def _read_uninterpolated(
    label: str, compose: list[str], files: Sequence[Path]
) -> tuple[schema.Written, list[re.Match[str]]]:
    """Return the project before its variables are replaced, and each use of a variable."""
    listed: dict[str, Any] = {}
    try:
        written, _ = _config(label, compose, "--no-interpolate")
    except ConfigError as refusal:
        # Compose also validates values with unreplaced variables, such as `pull_policy: ${POLICY}`.
        # If the files are really invalid, the later call that replaces the variables fails too.
        try:
            listed, _ = _config(label, compose, "--variables")
            written = read_raw(files)
        except ConfigError, OSError, ValueError:
            raise refusal from None
    uses = [match for match in VARIABLE.finditer(json.dumps(written)) if match["name"]]
    # Add the variables of files that are reached through `include` and `extends`.
    for name in listed.keys() - {use["name"] for use in uses}:
        has_default = listed[name].get("DefaultValue") or listed[name].get("PresenceValue")
        uses += VARIABLE.finditer(f"${{{name}{':-' * bool(has_default)}}}")
    return cast("schema.Written", written), uses


def _stand_in(number: int) -> str:
    return f"zlayerstandin{str(number).translate(str.maketrans('0123456789', 'abcdefghij'))}z"


def _find_compose(label: str) -> list[str]:
    problem = "neither `docker compose` nor `docker-compose` is installed"
    for name, *words in (("docker", "compose"), ("docker-compose",)):
        if program := shutil.which(name):
            done = _run(label, [program, *words, "version", "--short"])
            if done.returncode == 0 and done.stdout.startswith("1."):
                problem = "this `docker-compose` is version 1"
            elif done.returncode == 0:
                return [program, *words]
    raise ConfigError(f"{label}: Compose has to read this file, and {problem}: {_INSTALL}")


def _values(label: str, compose: list[str], names: set[str]) -> dict[str, str | None]:
    """Return what Compose finds for these variables, in the environment and in `.env`."""
    if not names:
        return {}
    probe = {"image": "probe", "environment": dict.fromkeys(names)}
    text = json.dumps({"name": "probe", "services": {"probe": probe}})
    model, _ = _config(label, [*compose, "--file=-"], text=text)
    environment = _unescaped(model)["services"]["probe"].get("environment", {})
    return {name: environment.get(name) for name in sorted(names)}


def _config(
    label: str,
    compose: list[str],
    *options: str,
    env: Mapping[str, str] | None = None,
    text: str = "",
) -> tuple[dict[str, Any], str]:
    """Return the answer of `config`, and its warnings."""
    done = _run(label, [*compose, "config", "--format=json", *options], env, text)
    if done.returncode != 0:
        raise ConfigError(
            f"{label}: Compose can't read it: {_without_values(done.stderr)};"
            " `docker compose config` prints the whole message"
        )
    try:
        model = json.loads(done.stdout)
    except ValueError:
        model = None
    if not isinstance(model, dict):
        raise ConfigError(f"{label}: Compose did not answer in JSON: {_INSTALL}")
    return model, done.stderr


def _run(
    label: str, command: list[str], env: Mapping[str, str] | None = None, text: str = ""
) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(  # noqa: S603 - no shell is involved
            command,
            input=text,
            env={**os.environ, **(env or {})},
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=_SECONDS_MAX,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise ConfigError(f"{label}: {command[0]} did not answer in {_SECONDS_MAX} s") from None
    except OSError as error:
        raise ConfigError(f"{label}: {command[0]} can't be run: {error.strerror}") from None


def _without_values(errors: str) -> str:
    """Return Compose's error without the values that it quotes, which may be passwords."""
    lines = [item.strip() for item in errors.splitlines() if item.strip()]
    lines = [item for item in lines if not re.match(r"time=\S+ level=warning|WARN\[", item)]
    if not lines:
        return "it gave no reason"
    # Later lines repeat the value, unless the first only introduces them.
    line = " ".join(lines[:2]) if lines[0].endswith(":") else lines[0]
    line = _VALUE_FOLLOWS.sub(r"\1", line)
    line = _QUOTED.sub(
        lambda item: item[0] if _BEFORE_NAME.fullmatch(item[1] or "") else f"{item[1] or ''}(...)",
        line,
    )
    # The secret of `Token: …` or of a URL can be anywhere in the rest.
    start = min((start for start, _ in passwords.password_spans(line)), default=len(line))
    is_reason = line[start:].startswith(("required variable", "must be", "unexpected type"))
    return (line if is_reason else line[:start]).rstrip(". ")[:500]


def _unescaped(model: dict[str, Any]) -> schema.Model:
    """Replace `$$` with `$`. Compose escapes each `$` to keep its output a valid Compose file."""
    unescaped: schema.Model = json.loads(json.dumps(model).replace("$$", "$"))
    return unescaped
