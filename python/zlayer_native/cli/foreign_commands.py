"""What users of other tools type, and the command that does it here.

docs/reference/coming-from.md has more.
"""

import shlex
from collections.abc import Collection, Sequence

from zlayer_native.cli.verb_table import PROGRAM

#: Verbs of Slurm, Compose, kubectl and Nomad, with the commands that they may mean.
_VERBS = {
    "cancel": ("job cancel",),
    "create": ("apply",),
    "delete": ("service rm", "job rm"),
    "deploy": ("apply",),
    "describe": ("service inspect", "job ps"),
    "down": ("service rm",),
    "get": ("service ls", "job ls", "node ls"),
    "inspect": ("service inspect", "job ps"),
    "jobs": ("job ls",),
    "kill": ("job cancel", "service stop"),
    "list": ("service ls", "job ls", "node ls"),
    "logs": ("service logs", "job logs"),
    "ls": ("service ls", "job ls", "node ls"),
    "nodes": ("node ls",),
    "ps": ("service ls", "job ls"),
    "remove": ("service rm", "job rm"),
    "restart": ("service restart",),
    "rm": ("service rm", "job rm"),
    "rollback": ("service rollback",),
    "scale": ("service scale",),
    "scancel": ("job cancel",),
    "services": ("service ls",),
    "sinfo": ("node ls",),
    "squeue": ("queue",),
    "srun": ("run",),
    "start": ("service start",),
    "stop": ("service stop", "job cancel"),
    "submit": ("run", "sbatch", "job apply"),
    "up": ("apply",),
    **{verb: (f"node {verb}",) for verb in ("cordon", "drain", "uncordon")},
}
#: Other tools' words for a subcommand, with our commands that each may mean. A group such as
#: `service` suggests the first of these commands that it has.
_WORDS = {
    "create": ("apply", "put", "add"),
    "delete": ("rm", "remove", "del", "revoke"),
    "deploy": ("apply",),
    "describe": ("inspect", "status", "ps", "show"),
    "get": ("inspect", "status", "show"),
    "inspect": ("status", "ps", "show"),
    "kill": ("cancel", "stop"),
    "list": ("ls",),
    "remove": ("rm", "del", "revoke"),
    "rm": ("remove", "del", "revoke"),
    "run": ("apply",),
    "set": ("put",),
    "show": ("inspect", "status", "ps"),
    "status": ("ps", "inspect"),
    "stop": ("cancel",),
    "submit": ("apply",),
    "update": ("apply",),
}
#: The kinds of objects that kubectl takes after its verb, in the singular, and their groups.
_NOUNS = {
    **dict.fromkeys(("deploy", "deployment", "pod", "service", "svc"), "service"),
    **dict.fromkeys(("cronjob", "job"), "job"),
    "node": "node",
}
#: Verbs whose arguments may have another form here, and are not repeated in a hint.
_OTHER_ARGUMENTS = ("logs", "scancel", "sinfo", "squeue", "srun")
_NODE_COMMANDS = {"ls": "node ls", "inspect": "node inspect", "rm": "node remove"}
#: What users try after `node` to add one.
_JOIN_WORDS = ("add", "create", "enrol", "enroll", "join", "new", "register")
#: The groups whose arguments are never secrets, and may be repeated in a hint.
_PLAIN_GROUPS = ("app", "job", "node", "service", "volume")


def verb_hint(verb: str, arguments: Sequence[str]) -> str | None:
    """Return the hint for a verb of another tool; None if the verb is not known."""
    commands = _VERBS.get(verb)
    if commands is None:
        return None
    if verb in _OTHER_ARGUMENTS:
        arguments = ()
    if arguments and (group := _NOUNS.get(arguments[0].removesuffix("s"))):
        of_group = [command for command in commands if command.startswith(f"{group} ")]
        if group == "node" and (command := _NODE_COMMANDS.get(commands[0].split()[-1])):
            of_group = [command]
        # In `stop job` the second word is a name, and in `stop job train` it is a kind.
        if of_group and (arguments[1:] or of_group[0].endswith(" ls")):
            commands, arguments = tuple(of_group), arguments[1:]
    names = [word for word in arguments[:1] if not word.startswith("-")]
    if names and commands[0].endswith(" ls"):
        details = {"service ls": "service ps", "job ls": "job ps", "node ls": "node inspect"}
        commands = tuple(details[command] for command in commands)
    if verb == "submit" and arguments:
        is_job_file = arguments[-1].endswith((".yaml", ".yml", ".json"))
        is_script = arguments[-1].endswith((".sh", ".sbatch", ".slurm"))
        commands = ("job apply" if is_job_file else "sbatch" if is_script else "run",)
    return _hint(verb, commands, arguments)


def command_hint(
    group: str, word: str, arguments: Sequence[str], commands: Collection[str]
) -> str | None:
    """Return the hint for a word that a group with these commands lacks; None if there is none."""
    if group == "node" and word in _JOIN_WORDS:
        return (
            f"No such command {word!r}. A machine joins by running `{PROGRAM} worker`:"
            f" `{PROGRAM} token create` prints the whole command."
        )
    command = next((name for name in _WORDS.get(word, ()) if name in commands), None)
    if command is None:
        return None
    return _hint(word, [f"{group} {command}"], arguments if group in _PLAIN_GROUPS else ())


def _hint(word: str, commands: Sequence[str], arguments: Sequence[str]) -> str:
    """Return a hint that suggests `commands` in place of the unknown `word`.

    The hint repeats the arguments only if all are names, since other tools have other options.
    """
    are_names = all(word.isprintable() and not word.startswith("-") for word in arguments)
    rest = f" {shlex.join(arguments)}" if arguments and are_names else ""
    choices = " or ".join(f"`{PROGRAM} {command}{rest}`" for command in commands)
    return f"No such command {word!r}. Did you mean {choices}?"
