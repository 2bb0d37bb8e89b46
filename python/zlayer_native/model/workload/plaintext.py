"""Finds what a declaration reveals: passwords that are stored in it, and secrets in its commands.

The key `allow_plaintext` names the variables, files and commands for which that is intended.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from zlayer_native.model.packing.credentials import looks_like_credential
from zlayer_native.model.reporting.origins import dotted
from zlayer_native.model.scalars.passwords import command_has_password, has_password
from zlayer_native.model.workload.files import inline_content
from zlayer_native.model.workload.variables import (
    SBATCH_FACTS_PREFIX,
    script_positions,
    substituted_variables,
)
from zlayer_native.model.workload.workload import Workload


def plaintext_refusals(workload: Workload) -> Iterator[tuple[str, str]]:
    """Yield each key that reveals a secret, with the reason. No reason repeats a value."""
    allowed = workload.allow_plaintext
    for name, value in workload.env.items():
        is_checked = name not in allowed and not name.startswith(SBATCH_FACTS_PREFIX)
        if is_checked and has_password(name, value):
            problem = "this looks like a password, and `env` is stored unencrypted"
            fix = "use `zlayerd secret put` and env_from_secret"
            yield f"env.{name}", f"{problem}: {fix}, {_opt_out(name)}"
    for name, source in workload.files.items():
        names = (name, PurePosixPath(source.get("at", name)).name)
        content = inline_content(source)
        if name not in allowed and any(looks_like_credential(path, content) for path in names):
            yield f"files.{name}", credential_file_reason(name)
    for path, words in workload._commands():
        key = dotted(path)
        if key not in allowed and command_has_password(words, script_positions(words)):
            problem = "this seems to have a password, which every user of the node can see"
            fix = "use `zlayerd secret put` and env_from_secret"
            yield key, f"{problem}: {fix}, {_opt_out(key)}"
        for name in secrets_in(words, workload.env, workload.env_from_secret):
            if name not in allowed:
                problem = f"${{{name}}} puts a secret on the command line, which every user of the"
                fix = f"let the program read the variable, write ${name} in a shell script"
                yield key, f"{problem} node can see: {fix}, {_opt_out(name)}"


def credential_file_reason(name: str) -> str:
    """Return why an entry of `files` with a credential as its content is refused."""
    problem = "this looks like a credential, and would be stored unencrypted"
    return f"{problem}: use `zlayerd secret put` and {{secret: NAME}}, {_opt_out(name)}"


def secrets_in(words: Sequence[str], env: Mapping[str, str], secrets: Collection[str]) -> list[str]:
    """Return the variables that would put a secret into a command, also by way of `env`."""
    return sorted(
        name
        for name in substituted_variables(" ".join(words))
        if name in secrets or not substituted_variables(env.get(name, "")).isdisjoint(secrets)
    )


def _opt_out(name: str) -> str:
    return f"or add `allow_plaintext: [{name}]`"
