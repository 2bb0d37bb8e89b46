"""`zlayerd raft`: the servers of the cluster. Any of them can be asked."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.connection_options import DefaultTimeout
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.health import health_cell, reason_cell
from zlayer_native.cli.verbs.raft.feature_level import app as feature_level
from zlayer_native.cli.verbs.raft.restored_work import RESTART_WARNING
from zlayer_native.cli.verbs.raft.snapshot import app as snapshot
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.client.http.connection import Remote
from zlayer_native.model import optional_core
from zlayer_native.model.text import text
lazy from zlayer_native.cli.verbs.raft.recovery import recover_server
lazy from zlayer_native.client.generated.documents import Member, NewServer, ServerList

#: Timeout of a change of the servers, in seconds. A new server must receive the whole log before it
#: votes, and a follower waits 75 seconds for that.
_CHANGE_SECS = 90.0

app = options.new_app("Manage servers, leadership and backups.", group=True)
app.add_typer(snapshot, name="snapshot")
app.add_typer(feature_level, name="feature-level")

_Id = Annotated[
    int,
    typer.Argument(
        min=1, max=999, metavar="ID", autocompletion=suggestions.servers, help="ID of the server."
    ),
]


@app.command()
def peers(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """List the servers, as reported by the leader.

    Example:
        zlayerd raft peers --watch
    """
    with remote.connect() as api:
        watching.show(api, watch, output_format, api.servers_index, partial(_show, output_format))


def _show(output_format: Format, seen: ServerList) -> None:
    output.show(output_format, seen, (item["id"] for item in seen["items"]), lambda _: _print(seen))


def _print(seen: ServerList) -> None:
    """Print the servers, and remarks on what is unusual."""
    output.table(
        _HEADERS,
        [_row(item, seen.get("leader")) for item in seen["items"]],
        gives_way=("LAG", "API", "VERSION"),
    )
    if seen.get("leader") is None:
        output.note("the cluster has no leader; this is the local view of the server that answered")
    if seen.get("is_changing"):
        output.note("the members are being changed")
    for note in seen.get("notes", ()):
        output.note(note)
    for joining in seen.get("joining", ()):
        output.note(
            f"server {joining['id']} has enrolled but is not a member yet: is it up, and can the "
            f"others connect to {joining['raft_addr']}?"
        )
    voters = sum(item["voter"] for item in seen["items"])
    if voters and voters % 2 == 0:
        output.note(
            f"{voters} servers vote, an even number: {voters - 1} would tolerate as many "
            "failures; add or remove a server"
        )


_HEADERS = ("ID", "ROLE", "NAME", "RAFT", "API", "HEARD", "LAG", "VERSION", "HEALTH", "NOTE")


def _row(item: Member, leader: int | None) -> list[Cell]:
    role = "leader" if item["id"] == leader else item["role"]
    return [
        Cell(item["id"]),
        Cell(role, "green" if role == "leader" else ""),
        Cell(item.get("name", "")),
        Cell(item["raft_addr"]),
        Cell(item["api_addr"]),
        Cell("-" if item["id"] == leader else text.ago(item.get("silent_ms"))),
        Cell(item.get("lag")),
        Cell("+".join(filter(None, (item.get("version"), item.get("commit"))))),
        health_cell(item),
        Cell(reason_cell(item).value or ""),
    ]


@app.command()
def add(
    remote: Annotated[Remote, DefaultTimeout(_CHANGE_SECS)],
    server: Annotated[
        int,
        typer.Argument(
            min=1,
            max=999,
            metavar="ID",
            help="ID of the new server; it must not have been used before.",
        ),
    ],
    raft: Annotated[str, options.address("Raft address of the new server.")],
    api_addr: Annotated[str, options.address("HTTP API address of the new server.", "--api")],
    learner: Annotated[
        bool,
        typer.Option(
            "--learner",
            help="Add the server as a non-voter: it receives the log but does not vote.",
        ),
    ] = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Add a running server that has this cluster's CA and is not yet a member of any cluster.

    Use this command to grow a cluster in raft mode. The new server gets the CA from
    `zlayerd init --keys`, and its cluster.peers must list all servers. In a worker tier, use
    `zlayerd server --join`.

    Example:
        zlayerd raft add 4 --raft 10.0.0.4:3671 --api 10.0.0.4:3669
    """
    body: NewServer = {"id": server, "raft_addr": raft, "api_addr": api_addr, "learner": learner}
    with remote.connect() as api:
        response = api.servers_add(body)
    message = f"server {server} {'gets the log' if learner else 'votes'}"
    output.outcome(output_format, response, server, message)


@app.command()
def remove(
    remote: Annotated[Remote, DefaultTimeout(_CHANGE_SECS)],
    server: _Id,
    yes: options.Yes = False,
    even_without_quorum: Annotated[
        bool,
        typer.Option(
            "--even-without-quorum",
            help="Remove the server even if too few reachable servers remain for a quorum. Writes"
            " then fail until enough servers are reachable.",
        ),
    ] = False,
    output_format: options.Output = Format.TABLE,
    abandon_volumes: Annotated[
        bool,
        typer.Option(
            "--abandon-volumes",
            help="Remove the server even if its node has named volumes. Their slots then wait for"
            " their data.",
        ),
    ] = False,
) -> None:
    """Remove a server permanently: it no longer votes, and its ID is never reused.

    If too few reachable servers would remain for a quorum, the command changes nothing and exits
    with code 8. A removed server shuts down as soon as it learns of its removal. Removal does not
    revoke any secret: the server has had access to the key of the cluster's CA.

    In mode raft, the server also stops its replicas, and its node is removed. Drain the node first
    to move them without a gap, with --move-volumes if it has named volumes.

    Example:
        zlayerd raft remove 3
    """
    if not yes:
        check_can_ask(yes)
        confirm(f"Remove server {server} for good?")
    with remote.connect() as api:
        answer = api.servers_remove(
            server, even_without_quorum=even_without_quorum, abandon_volumes=abandon_volumes
        )
    output.outcome(output_format, answer, server, f"removed server {server}")


@app.command()
def recover(
    data_dir: Annotated[
        Path, options.folder("Data directory of this server. The server must be stopped.")
    ],
    insists: Annotated[
        bool,
        typer.Option(
            "--yes-i-lose-what-others-have",
            help="Confirm that data held only by the other servers is lost, and that those servers"
            " must never run again.",
        ),
    ] = False,
    node_id: Annotated[
        int | None,
        options.number(
            "ID of this server. Defaults to the ID that it got when it joined with a token,"
            " or else to 1.",
            min=1,
            max=999,
        ),
    ] = None,
    config: options.ConfigFile = None,
    from_copy: Annotated[
        bool,
        typer.Option(
            "--from-copy",
            help="The directory is an old copy. Treat it as a backup: no ID or fencing token is"
            " issued twice, replicas restart together, and singletons wait until their old runs"
            " have ended.",
        ),
    ] = False,
) -> None:
    """Make this server the cluster's only server, after quorum is permanently lost.

    The cluster keeps its identity, CA, nodes and tokens, and the other servers are removed. The
    command fails while any of those servers is reachable. The old control directory is kept next to
    the new one.

    If all servers are lost, run this command with --from-copy on a copy of one server's data
    directory.

    Pass --config if the server's configuration file sets cluster.worker_ca_dir or cluster.node_id.

    Example:
        zlayerd raft recover --data-dir /var/lib/zlayerd --yes-i-lose-what-others-have
    """
    optional_core.require("zlayerd raft recover")
    server = StoppedServer.find(config, data_dir, node_id)
    kept = recover_server(server, insists=insists, is_copy=from_copy)
    output.plain_line("this server is the only one of its cluster now")
    output.note(f"the former control folder: {kept}")
    if from_copy:
        output.note(RESTART_WARNING)
        output.note(
            "tasks that finished after the copy was made run again. Scheduled runs that have been"
            " due since then count as missed and are not started; `zlayerd job ls` shows the jobs"
        )
    else:
        output.note(
            "a singleton whose last move is missing from this log may run twice until its worker"
            " reconnects; if the log is not recent, run this again with --from-copy"
        )
    output.note(
        "start it as before; add servers with `zlayerd token create --role server`, or in mode raft"
        " with `zlayerd raft add ID --raft HOST:PORT --api HOST:PORT`"
    )


@app.command("transfer-leadership")
def transfer_leadership(
    remote: Remote,
    to: Annotated[
        int | None,
        options.number(
            "ID of the new leader; defaults to the most up-to-date voter.", min=1, max=999
        ),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Transfer leadership to another server, for example before maintenance on the leader.

    Example:
        zlayerd raft transfer-leadership --to 2
    """
    with remote.connect() as api:
        response = api.servers_transfer({} if to is None else {"to": to})
    output.outcome(
        output_format, response, response["leader"], f"server {response['leader']} is the leader"
    )
