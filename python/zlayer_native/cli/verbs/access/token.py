"""`zlayerd token`: bootstrap tokens of workers and servers."""

import shlex
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.output.new_secret import secret_sink
from zlayer_native.cli.token_lookup import TokenClaims, read_line, read_offline
from zlayer_native.client.admin import join_tokens
from zlayer_native.client.admin.join_tokens import find_token
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import TokenInvalid
from zlayer_native.model.scalars.grants import GRANT_FORMS
from zlayer_native.model.text import cluster_clock, text
lazy from zlayer_native.client.generated.documents import NewToken, Token, TokenMade

app = options.new_app("Create, list, inspect and revoke join tokens.", group=True)

#: Nodes of a token that a table names.
_NODES_SHOWN = 20

_Jti = Annotated[
    str,
    typer.Argument(
        metavar="ID",
        autocompletion=suggestions.tokens,
        help="ID of a token, or a prefix of the ID.",
    ),
]


@app.command()
def create(
    remote: Remote,
    role: Annotated[
        Literal["worker", "server", "client"],
        typer.Option(
            help="Role of the machines that join with the token. Anyone who has a server token can"
            " obtain the CA's key."
        ),
    ] = "worker",
    ttl: Annotated[
        str,
        options.duration(
            "How long the token is valid; 0 means the longest time that the server allows."
        ),
    ] = "1h",
    uses: Annotated[
        int, options.number("Number of machines that can join with the token.", min=1)
    ] = 1,
    reusable: Annotated[
        bool,
        typer.Option(
            "--reusable", help="Allow the maximum number of uses; cannot be combined with --uses."
        ),
    ] = False,
    name: Annotated[str, typer.Option(metavar="NAME", help="Descriptive name for the token.")] = "",
    label: Annotated[
        list[str] | None,
        typer.Option(
            "--label",
            metavar="KEY=VALUE",
            help="Label for every worker that joins with the token; repeatable.",
        ),
    ] = None,
    allow_label: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-label",
            metavar="KEY",
            help="Label key that workers may set themselves; repeatable.",
        ),
    ] = None,
    allow: Annotated[
        list[str] | None,
        typer.Option(
            "--allow",
            metavar="GRANT",
            help=f"Permission for the workers or clients that join with the token: {GRANT_FORMS};"
            " repeatable.",
        ),
    ] = None,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Print only the token.")] = False,
    out: Annotated[
        Path | None, options.file("Write only the token to a new file with mode 0600.")
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create a join token, and print the command that joins a machine with it.

    The token is a secret and is shown only once. Anyone who has it can join the cluster.

    Examples:
        zlayerd token create --ttl 10m --uses 20 --allow-label gpu
        zlayerd token create --role server -q > servers.token
    """
    request: NewToken = {
        "role": role,
        "uses": _USES_MAX[role] if reusable else uses,
        "name": name,
        "labels": options.labels(label, "--label"),
        "labels_allowed": allow_label or [],
    }
    if reusable and uses > 1:
        raise typer.BadParameter("can't be combined with --uses", param_hint="--reusable")
    secs = options.seconds(ttl, "--ttl")
    if secs:
        request["ttl_secs"] = secs
    else:
        request["longest"] = True
    # Send `grants` only if there are some: a server of an earlier version does not know the field.
    if allow:
        request["grants"] = allow
    elif role == "client":
        raise typer.BadParameter(
            "a client without a grant can do nothing: expected --allow, such as"
            " --allow kv:rw:app/ --allow lock:app/",
            param_hint="--role client",
        )
    with secret_sink(out) as sink, remote.connect() as api:
        created = api.tokens_create(request)
        if reusable or not secs:
            _warn(created)
        if quiet or out is not None:
            sink(created["token"])
    if out is None and not quiet:
        output.show(output_format, created, [created["jti"]], lambda _: _print_new(created))
    elif out is not None and not quiet:
        output.note("copy the file to each machine that joins, keep its mode 0600, and use there:")
        output.note(f"  {_join_command(created, out.name)}")


#: The uses of a `--reusable` token: as many machines of each role as a cluster will ever enrol.
_USES_MAX = {"worker": 100_000, "client": 100_000, "server": 16}


def _warn(created: TokenMade) -> None:
    """Warn that a token is reusable or long-lived."""
    output.note(
        f"warning: whoever reads this token can enrol {created['uses_max']} machines until "
        f"{text.local_time(created['expires_ms'])}: treat it like a password, and revoke it with "
        f"`zlayerd token revoke {created['jti'][:8]}`"
    )


#: How a machine joins; `--raft` is where the other servers will dial a new one.
_JOINS = {
    "worker": "worker {servers} --token-file {file}",
    "server": "server {servers} --join {file} --raft HOST:3671",
}
_CLIENT = "zlayer_native.Client(servers={servers!r}, token_file={file!r})"


def _join_command(created: TokenMade, file: str) -> str:
    """Return the command, or for a client the call, that joins with the token in `file`."""
    addresses, role = [str(item) for item in created["join_addresses"]], created["role"]
    if role == "client":
        return _CLIENT.format(servers=addresses, file=file)
    # Quote the addresses: they come from the server, and are pasted into a shell.
    dialled = " ".join(f"--server {shlex.quote(address)}" for address in addresses)
    return f"zlayerd {_JOINS[role].format(servers=dialled, file=shlex.quote(file))}"


def _print_new(created: TokenMade) -> None:
    if created["role"] == "client":
        instructions = [
            "Put the token into a file of mode 0600, and name that in the program:",
            "",
            f"  {_join_command(created, 'FILE')}",
        ]
    else:
        # Not `echo TOKEN | …`: the shell's history would keep a live token.
        instructions = [
            "Run this on each machine that joins, paste the token, and end it with Enter and"
            " Ctrl-D:",
            "",
            f"  {_join_command(created, '-')}",
            "",
            "Or put the token into a file of mode 0600 and name it in the place of the `-`.",
        ]
    for content in (
        *instructions,
        "It is a secret, and it is not shown again:",
        "",
        f"  {created['token']}",
        "",
    ):
        output.plain_line(content)
    output.facts(
        [
            ("id", Cell(created["jti"])),
            ("name", Cell(created["name"])),
            ("role", Cell(created["role"])),
            ("expires", _expiry(created["expires_ms"])),
            ("uses", Cell(created["uses_max"])),
            ("labels", Cell(text.labels(created["labels"]))),
            ("workers may set", Cell(",".join(created["labels_allowed"]))),
            ("grants", Cell(" ".join(created["grants"]))),
            ("cluster", Cell(created["cluster_id"])),
            *(("CA sha256", Cell(fingerprint)) for fingerprint in _fingerprints(created["token"])),
        ]
    )


def _fingerprints(line: str) -> list[str]:
    try:
        return list(read_offline(line)["ca_fingerprints"])
    except TokenInvalid:  # A newer format; the joining machines will verify it.
        return ["unknown to this version"]


@app.command("ls")
def list_tokens(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """List join tokens and their uses, including tokens that are no longer valid.

    Example:
        zlayerd token ls -o wide
    """
    with remote.connect() as api:
        fetch = partial(join_tokens.list_tokens, api)
        watching.show(api, watch, output_format, fetch, partial(_TOKENS.show, output_format))


def _row(item: Token, wide: bool) -> list[Cell]:
    row = [
        Cell(item["jti"]),
        Cell(item["name"]),
        _state(item),
        Cell(f"{item['use_count']}/{item['uses_max']}"),
        Cell(text.until(item["expires_ms"])),
    ]
    if wide:
        row.append(Cell(item["role"]))
        row.append(Cell(text.labels(item["labels"])))
        row.append(Cell(",".join(item["labels_allowed"])))
        row.append(Cell(text.since(item["created_ms"])))
    return row


_TOKENS: Listing[Token] = Listing(
    headers=("ID", "NAME", "STATE", "USES", "EXPIRES"),
    wide_headers=("ROLE", "LABELS", "MAY SET", "MADE"),
    row=_row,
    name=lambda token: token["jti"],
    empty="no tokens; make one with `zlayerd token create`",
    gives_way=("EXPIRES", "USES"),
)


def _state(item: Token) -> Cell:
    if item["revoked"]:
        return Cell("revoked", "red")
    if item["expires_ms"] <= cluster_clock.now() * 1000:
        return Cell("expired", "dim")
    if item["use_count"] >= item["uses_max"]:
        return Cell("used up", "dim")
    return Cell("live", "green")


@app.command()
def revoke(remote: Remote, jti: _Jti, output_format: options.Output = Format.TABLE) -> None:
    """Revoke a join token. Machines that have already joined with it stay in the cluster.

    Example:
        zlayerd token revoke 3f9a
    """
    with remote.connect() as api:
        token = find_token(api, jti)
        response = api.tokens_revoke(token)
    output.outcome(output_format, response, response["jti"], f"revoked {response['jti']}")


@app.command()
def inspect(
    remote: Remote,
    what: Annotated[
        str,
        typer.Argument(
            metavar="ID|FILE|-",
            help="A token ID or ID prefix, which is looked up on the server; or a token file (-"
            " for standard input), which is read locally without a server.",
        ),
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show what a join token allows. The token itself is never printed.

    Check the cluster ID and the CA with the cluster's operators: a machine that joins with a forged
    token is controlled by whoever forged the token.

    Example:
        zlayerd token inspect join.token
    """
    line = read_line(what)
    if line is not None:
        read = read_offline(line)
        output.show(output_format, read, [read["jti"]], lambda _: _print_offline(read))
        return
    with remote.connect() as api:
        item = api.tokens_show(find_token(api, what))
        shown = None if output.is_document(output_format) else _NODES_SHOWN
        nodes = join_tokens.list_admitted(api, item["jti"], shown)
    more = item["use_count"] - len(nodes) if len(nodes) == shown else 0
    output.show(
        output_format,
        {**item, "nodes": nodes},
        [item["jti"]],
        lambda _: _print_record(item, nodes, more),
    )


def _print_record(item: Token, nodes: list[int], more: int) -> None:
    output.facts(
        [
            ("id", Cell(item["jti"])),
            ("name", Cell(item["name"])),
            ("state", _state(item)),
            ("expires", _expiry(item["expires_ms"])),
            ("uses", Cell(f"{item['use_count']} of {item['uses_max']}")),
            ("nodes", Cell(",".join(map(str, nodes)) + (f" and {more} more" if more else ""))),
            ("labels", Cell(text.labels(item["labels"]))),
            ("workers may set", Cell(",".join(item["labels_allowed"]))),
            ("grants", Cell(" ".join(item["grants"]))),
            ("made", Cell(text.since(item["created_ms"]))),
        ]
    )


def _print_offline(read: TokenClaims) -> None:
    output.facts(
        [
            ("cluster", Cell(read["cluster_id"])),
            *(("CA sha256", Cell(fingerprint)) for fingerprint in read["ca_fingerprints"]),
            ("id", Cell(read["jti"])),
            ("expires", _expiry(read["expires_ms"])),
            ("uses", Cell(f"at most {read['uses_max']}")),
            ("labels", Cell(text.labels(read["labels"]))),
            ("workers may set", Cell(",".join(read["labels_allowed"]))),
            ("signature", Cell("not checked: only the cluster's servers can", "yellow")),
        ]
    )


def _expiry(expires_ms: int) -> Cell:
    return Cell(f"{text.until(expires_ms)} ({text.local_time(expires_ms)})")
