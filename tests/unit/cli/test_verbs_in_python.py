"""Every verb that talks to a cluster has its method of `connect()`, or a reason why it has none."""

import functools
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import zlayer_native as zl
from zlayer_native.blocking.generated.administration import Administration
from zlayer_native.cli import command_tree
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.library.blocking.loop import EventLoopThread

#: The attribute that has the commands of a verb.
GROUPS = {
    "api-token": "api_tokens",
    "app": "apps",
    "ca": "ca",
    "client": "clients",
    "job": "jobs",
    "kv": "values",
    "project": "projects",
    "raft": "raft",
    "route": "routes",
    "secret": "secrets",
    "service": "services",
    "token": "tokens",
    "volume": "volumes",
}
#: The words that differ in every group. Otherwise a method has the name of its command.
WORDS = {"ls": "list", "inspect": "get", "ps": "get", "rm": "remove", "import": "import_"}
#: The commands that these rules do not cover.
OTHERS = {
    "cert ls": "ca.certificates",
    "job get": "jobs.fetch",
    "kv del": "values.delete",
    "kv ls": "values.items",
    "log-level": "set_log_level",
    "node choose": "choose_machine",
    "node inspect": "node",
    "node ls": "nodes",
    "node prune": "prune_nodes",
    "node remove": "remove_node",
    "node unlabel": "label",
    "raft feature-level hold": "raft.hold_feature_level",
    "raft feature-level release": "raft.release_feature_level",
    "raft feature-level show": "raft.feature_level",
    "raft snapshot save": "raft.save_snapshot",
    "run": "jobs.apply",
    "status": "health",
    "ui": "ui_link",
    "usage": "usage_report",
}
WITHOUT_METHOD = {
    "debug bundle": "it collects the files and logs of the machine that it runs on",
    "elect": "it supervises a local command; a program has `Client.elect`, which has a lease",
    "ingress print": "it writes a service file for a person to review",
    "lock": "it supervises a local command; a program has `Client.lock`, which has a lease",
    "sbatch": "it passes on the variables, folder and umask of a shell; a program has `jobs.apply`",
    "upgrade": "it logs in to the machines with the operator's ssh; the API can't install code",
}


def remote_commands(name: str, command: Any) -> Iterator[str]:
    if hasattr(command, "commands"):
        for word, below in command.commands.items():
            yield from remote_commands(f"{name} {word}", below)
    elif any("--context" in one.opts for one in command.params):
        yield name


def method_of(command: str) -> str:
    verb, _, word = command.removeprefix("node ").partition(" ")
    usual = f"{GROUPS[verb]}.{WORDS.get(word, word)}" if verb in GROUPS else verb
    return OTHERS.get(command, usual.replace("-", "_"))


def test_every_verb_has_its_method_or_a_reason():
    commands = {
        one for name, module, _ in VERBS for one in remote_commands(name, command_tree.load(module))
    }
    assert len(commands) > 90
    assert commands >= {*OTHERS, *WITHOUT_METHOD}
    connection = zl.connect("127.0.0.1:1", token="never-sent")
    blocking = Administration(connection, EventLoopThread(""))

    def parameters(root: object, command: str) -> list[str] | None:
        path = method_of(command).split(".")
        found = functools.reduce(lambda one, name: getattr(one, name, None), path, root)
        return [*inspect.signature(found).parameters] if callable(found) else None

    wanted = sorted(commands - WITHOUT_METHOD.keys())
    assert [one for one in wanted if parameters(connection, one) is None] == []
    assert [one for one in wanted if parameters(blocking, one) != parameters(connection, one)] == []


def test_the_manual_names_what_the_rules_do_not_cover():
    page = (Path(__file__).parents[3] / "docs/reference/python.md").read_text()
    named = {*re.findall(r"`([\w. -]+)`", page)}
    assert {*GROUPS.values(), *OTHERS.values(), *WITHOUT_METHOD} - named == set()
