"""What the slow blocks of guides take for granted, and what has to be true after them.

A guide speaks of several machines, root and systemd. Here they are folders and ports of one shell,
and all is done by one user.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from tests.examples.blocks import Block, Command


@dataclass(frozen=True)
class Situation:
    """Commands around one block; server 1 runs before them. Reads are repeated until they hold."""

    before: Sequence[str]
    after: Sequence[str]
    #: What stands here for words of the block.
    words: Mapping[str, str] = field(default_factory=dict)

    def around(self, block: Block) -> Block:
        """Returns the block as it is run here."""
        before = [Command("$", text, "") for text in (*_FIRST_SERVER, *self.before)]
        after = [Command("$", text, "") for text in self.after]
        return Block(block.mark, [*before, *map(self._here, block.commands), *after])

    def _here(self, command: Command) -> Command:
        text = command.text
        for words, here in {**_WORDS, **self.words}.items():
            text = text.replace(words, here)
        assert not re.search(r"[ =<>]/|systemctl", text), f"it may change this machine: {text}"
        return replace(command, text=text)


def _place(server: int) -> str:
    port = 3659 + 10 * server
    return (
        f"--data-dir s{server} --http 127.0.0.1:{port} --workers 127.0.0.1:{port + 1}"
        f" --raft 127.0.0.1:{port + 2}"
    )


def _voters(count: int) -> str:
    return f"zlayerd status | grep '{count} of {count} reachable'"


def _join(server: int) -> list[str]:
    start = f"zlayerd server --join server.token --server 127.0.0.1:3670 {_place(server)} &"
    return [_SERVER_TOKEN, start, _voters(server)]


_START = f"zlayerd server {_place(1)} &"
_READY = "zlayerd status --wait 30s"
_FIRST_SERVER = [
    "umask 077; export ZLAYER_TOKEN_FILE=s1/admin.token",
    _START,
    _READY,
    # Until the feature level is the highest that the server speaks.
    r"zlayerd raft feature-level show | xargs | grep -E '^level ([0-9]+) .*-\1$'",
    "zlayerd kv put kept yes",
]
_WORDS = {
    "runuser -u zlayer -- ": "",
    "chown -R zlayer:": "chown -R $(id -u)",
    "systemctl start zlayerd": _START,
    "/var/lib/zlayerd": "s1",
    "10.0.0.1:": "127.0.0.1:",
}
_SERVER_TOKEN = "zlayerd token create --role server -q > server.token"
_WORKER_TOKEN = "zlayerd token create -q > worker.token"
_WORKER = "zlayerd worker --server 127.0.0.1:3670 --token-file worker.token --data-dir w &"
_HAS_WORKER = "zlayerd node ls | grep Ready"
_LOSE_ALL = "kill -9 $(jobs -p); wait"
_GOES_ON = [_READY, _voters(1), "zlayerd kv put new yes", "zlayerd kv get kept | grep yes"]

#: One for each slow block of a page, in their order.
SITUATIONS = {
    "docs/guides/backups.md": [
        Situation([*_join(2), _LOSE_ALL], [_START, *_GOES_ON]),
        Situation(
            ["zlayerd raft snapshot save backup.zlb", _LOSE_ALL, "mv s1 lost"],
            _GOES_ON,
            # That nothing answers on loopback proves nothing.
            {"/backup/": "lost/", "--same-cluster": "--same-cluster --even-if-reachable"},
        ),
    ],
    "docs/reference/backups.md": [
        Situation([*_join(2), _LOSE_ALL, "mv s1 lost; cp -a lost s1"], _GOES_ON),
    ],
    "docs/guides/certificates.md": [
        Situation(
            [_WORKER_TOKEN, _WORKER, _HAS_WORKER, "old=$(zlayerd ca status -o name)"],
            ['[[ $(zlayerd ca status -o name) != *"$old"* ]]', _HAS_WORKER],
            {"--spread 10m --wait 1h": "--spread 0 --wait 3m"},
        ),
    ],
    "docs/guides/servers.md": [
        Situation([*_join(2), *_join(3), "kill -9 $!"], [_voters(2)], {"remove": "remove --yes"}),
        Situation(_join(2), [_voters(2)]),
    ],
    "docs/guides/without-systemd.md": [
        Situation(
            [_WORKER_TOKEN], [_HAS_WORKER], {"/etc/zlayer/token": "worker.token --data-dir w &"}
        ),
        Situation([_SERVER_TOKEN], [_voters(2)], {"--raft 10.0.0.4:3671": f"{_place(2)} &"}),
        Situation(
            [*_join(2), "kill $!; wait $!"],
            [_voters(2), "zlayerd raft peers | grep 127.0.0.1:3691", "zlayerd kv put new yes"],
            {"--raft 10.0.0.7:3671": f"{_place(2).replace(':3681', ':3691')} &"},
        ),
    ],
    "docs/guides/upgrades.md": [
        Situation([*_join(2), *_join(3), "zlayerd raft feature-level hold"], []),
    ],
}
