"""`zlayerd raft`: the servers of the cluster. Any of them can be asked."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output, suggestions, text, watching
from zlayer_native.cli.client import connect
from zlayer_native.cli.confirm import check_can_ask, confirm
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.raft_feature_level import app as feature_level
from zlayer_native.cli.raft_snapshot import app as snapshot
from zlayer_native.cli.stopped_server import StoppedServer

RAFT = "/api/v1/raft"

#: Seconds; a new server gets the whole log before it votes.
_CHANGE_SECS = 60.0

app = options.new_app("List, add and remove servers, hand over, back up.", group=True)
app.add_typer(snapshot, name="snapshot")
app.add_typer(feature_level, name="feature-level")

_Id = Annotated[
    int,
    typer.Argument(
        min=1, max=999, metavar="ID", autocompletion=suggestions.servers, help="The server's id."
    ),
]


@app.command()
def peers(
    watch: options.Watch = False,
    form: options.Output = Format.TABLE,
    addr: options.Addr = options.DEFAULT_ADDR,
    token_file: options.TokenFile = None,
    ca: options.Ca = None,
    timeout: options.Timeout = 10.0,
) -> None:
    """List the servers as the leader sees them.

    Example:
        zlayerd raft peers --watch
    """
    with connect(addr, token_file, ca, timeout) as api:
        watching.show(api, watch, form, lambda: api.get(f"{RAFT}/peers"), partial(_show, form))


def _show(form: Format, seen: dict[str, Any]) -> None:
    output.show(form, seen, (item["id"] for item in seen["items"]), lambda _: _print(seen))


def _print(seen: dict[str, Any]) -> None:
    """Print the servers, and remarks on what is unusual."""
    output.table(
        _HEADERS,
        [_row(item, seen.get("leader")) for item in seen["items"]],
        gives_way=("LAG", "API"),
    )
    if seen.get("leader") is None:
        output.note("no server leads: this is what the asked one knows by itself")
    if seen.get("is_changing"):
        output.note("the members are being changed")
    for each in seen.get("joining", ()):
        output.note(
            f"server {each['id']} has enrolled and is no member yet: is it up, and can the"
            f" others connect to {each['raft_addr']}?"
        )
    voters = sum(item["voter"] for item in seen["items"])
    if voters and voters % 2 == 0:
        output.note(
            f"{voters} servers vote, an even number: {voters - 1} would outlive the loss of as"
            " many; add another one, or remove one"
        )


_HEADERS = ("ID", "ROLE", "NAME", "RAFT", "API", "HEARD", "LAG", "NOTE")


def _old_role(item: dict[str, Any]) -> str:
    """Return the role of a server where the answer is of an earlier release, and names none."""
    return "voter" if item["voter"] else "learner"


def _row(item: dict[str, Any], leader: int | None) -> list[Cell]:
    role = "leader" if item["id"] == leader else item.get("role", _old_role(item))
    return [
        Cell(item["id"]),
        Cell(role, "green" if role == "leader" else ""),
        Cell(item.get("name", "")),
        Cell(item["raft_addr"]),
        Cell(item["api_addr"]),
        Cell("-" if item["id"] == leader else text.ago(item.get("silent_ms"))),
        Cell(item.get("lag")),
        Cell(item.get("refused") or ""),
    ]


@app.command()
def add(
    server: Annotated[
        int, typer.Argument(min=1, max=999, metavar="ID", help="The server's id, a new one.")
    ],
    raft: Annotated[str, typer.Option("--raft", metavar="HOST:PORT", help="Its Raft port.")],
    api_addr: Annotated[str, typer.Option("--api", metavar="HOST:PORT", help="Its HTTP API.")],
    learner: Annotated[
        bool, typer.Option("--learner", help="It gets the log and does not vote.")
    ] = False,
    form: options.Output = Format.TABLE,
    addr: options.Addr = options.DEFAULT_ADDR,
    token_file: options.TokenFile = None,
    ca: options.Ca = None,
    timeout: options.Timeout = _CHANGE_SECS,
) -> None:
    """Add a server that runs, has this cluster's CA and belongs to no cluster yet.

    `zlayerd server --join` does all of that by itself.

    Example:
        zlayerd raft add 4 --raft 10.0.0.4:3671 --api 10.0.0.4:3669
    """
    body = {"id": server, "raft_addr": raft, "api_addr": api_addr, "learner": learner}
    with connect(addr, token_file, ca, timeout) as api:
        answer = api.post(f"{RAFT}/peers", body)
    told = f"server {server} {'gets the log' if learner else 'votes'}"
    output.outcome(form, answer, server, told)


@app.command()
def remove(
    server: _Id,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
    even_without_quorum: Annotated[
        bool,
        typer.Option(
            "--even-without-quorum",
            help="Also if too few servers would answer afterwards: then nothing can be written"
            " until enough of them answer.",
        ),
    ] = False,
    form: options.Output = Format.TABLE,
    addr: options.Addr = options.DEFAULT_ADDR,
    token_file: options.TokenFile = None,
    ca: options.Ca = None,
    timeout: options.Timeout = _CHANGE_SECS,
) -> None:
    """Remove a server for good: it votes no more, and its id is never used again.

    Exit code 8 where too few servers would answer afterwards: nothing was changed. The server ends
    by itself as soon as it learns of it. That takes no secret back: it has had the cluster's CA.

    Example:
        zlayerd raft remove 3
    """
    if not yes:
        check_can_ask(yes)
        confirm(f"Remove server {server} for good?")
    with connect(addr, token_file, ca, timeout) as api:
        query = {"even_without_quorum": "true"} if even_without_quorum else None
        answer = api.delete(f"{RAFT}/peers/{server}", query)
    output.outcome(form, answer, server, f"removed server {server}")


@app.command()
def recover(
    data_dir: Annotated[
        Path, typer.Option(metavar="DIR", help="Of this server, which must be stopped.")
    ],
    insists: Annotated[
        bool,
        typer.Option(
            "--yes-i-lose-what-others-have",
            help="What only the other servers had is lost; they must never run again.",
        ),
    ] = False,
    node_id: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            max=999,
            help="Its id, where it did not join with a token; 1 if not.",
        ),
    ] = None,
    config: options.ConfigFile = None,
) -> None:
    """Let this server go on alone, after too many of the others are lost for good.

    It keeps the cluster, its CA, nodes and tokens; the other servers are removed. Refused while one
    of them can be reached. The former control folder is kept beside the new one.

    With a copy of a server's data folder, it brings a cluster back whose servers are all lost.

    Give --config where the server's file sets cluster.worker_ca_dir or cluster.node_id.

    Example:
        zlayerd raft recover --data-dir /var/lib/zlayerd --yes-i-lose-what-others-have
    """
    from zlayer_native.cli.recovery import recover_server

    kept = recover_server(StoppedServer.find(config, data_dir, node_id), insists=insists)
    output.plain_line("this server is the only one of its cluster now")
    output.note(f"the former control folder: {kept}")
    output.note("start it as before; add servers with `zlayerd token create --role server`")


@app.command("transfer-leadership")
def transfer_leadership(
    to: Annotated[
        int | None,
        typer.Option(
            "--to", metavar="N", min=1, max=999, help="Which; otherwise the one that lacks least."
        ),
    ] = None,
    form: options.Output = Format.TABLE,
    addr: options.Addr = options.DEFAULT_ADDR,
    token_file: options.TokenFile = None,
    ca: options.Ca = None,
    timeout: options.Timeout = 10.0,
) -> None:
    """Let another server lead: before this one's machine is taken down, say.

    Example:
        zlayerd raft transfer-leadership --to 2
    """
    with connect(addr, token_file, ca, timeout) as api:
        answer = api.post(f"{RAFT}/leader", {} if to is None else {"to": to})
    output.outcome(form, answer, answer["leader"], f"server {answer['leader']} leads")
