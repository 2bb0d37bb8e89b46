"""`zlayerd setup`: makes this machine a server or a worker under systemd."""

import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output.checks import print_checks
from zlayer_native.cli.output.confirm import confirm
from zlayer_native.errors import ApiError, ConfigError, ZLayerError
from zlayer_native.system.processes import exits
lazy from zlayer_native.node.doctor.examination import examine_unit, obstacles
lazy from zlayer_native.node.setup import invitation, preflight, readiness, steps
lazy from zlayer_native.node.setup.rejoin_decision import choose_rejoin_mode
lazy from zlayer_native.node.setup.request import Request
lazy from zlayer_native.node.setup.steps import Step
lazy from zlayer_native.node.setup.target import Target, decide
lazy from zlayer_native.replicas.checks.subject import Check

app = options.new_app("Set this machine up as a server or a worker, under systemd.", group=True)

_Config = Annotated[
    Path | None,
    options.file(
        "Use this configuration file instead of the one in /etc/zlayer.", "--config", "-c"
    ),
]
_Name = Annotated[
    str | None, typer.Option(metavar="NAME", help="Name of this node; the host's by default.")
]
_Servers = Annotated[
    list[str] | None,
    options.address("Worker port of a server of the cluster to join; repeatable.", "--server"),
]
_TokenFile = Annotated[
    Path | None,
    options.file("File with the join token, - for standard input. The token is not stored."),
]
_AsNew = Annotated[
    bool,
    typer.Option(
        "--as-new",
        help="Set this machine's identity aside, and join with the token as a new member.",
    ),
]
_Proxy = Annotated[
    bool | None,
    typer.Option(
        "--proxy/--no-proxy",
        help="Use this shell's proxy for downloads, or none. A new node takes it by default.",
        show_default=False,
    ),
]
_DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Print every step and file, and change nothing.")
]
_Remove = Annotated[
    bool,
    typer.Option(
        "--remove",
        help="Stop the daemon and delete its units. Its data, configuration and accounts stay.",
    ),
]
_Wait = Annotated[
    str, options.duration("How long to wait until the machine has joined; 0 does not wait.")
]


@app.command()
def server(
    advertise: Annotated[
        str | None,
        typer.Option(metavar="HOST", help="Address at which other machines reach this one."),
    ] = None,
    servers: _Servers = None,
    token_file: _TokenFile = None,
    single_node: Annotated[
        bool,
        typer.Option("--single-node", help="Run the services on this server, without workers."),
    ] = False,
    name: _Name = None,
    data_dir: Annotated[
        Path | None, options.folder("Directory for the server's state; /var/lib/zlayerd.")
    ] = None,
    user: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="The daemon's account; zlayer, or root if it runs services."
        ),
    ] = None,
    as_new: _AsNew = False,
    proxy: _Proxy = None,
    config: _Config = None,
    settings: options.Settings = None,
    wait: _Wait = "20m",
    dry_run: _DryRun = False,
    remove: _Remove = False,
    yes: options.Yes = False,
) -> None:
    """Make this machine a server: the first of a new cluster, or with a token an additional one.

    It creates the account, the data folder, /etc/zlayer/server.yaml and zlayerd.service, starts
    the server, and prints the commands for workers, further servers and a laptop.

    Run again, it keeps the earlier options and changes only what differs. It takes over a unit
    that `zlayerd systemd print` made, and asks before it replaces a file that it did not write.

    Examples:
        zlayerd setup server --advertise 10.0.0.1
        zlayerd setup server --advertise 10.0.0.2 --server 10.0.0.1:3670 --token-file server.token
        zlayerd setup server --single-node
    """
    values = {"name": name, "cluster.mode": "single-node" if single_node else None}
    request = Request(
        role="server",
        config=config,
        user=user,
        advertise=advertise,
        servers=servers or (),
        token_file=token_file,
        as_new=as_new,
        proxy=proxy,
        changes=_changes(values, data_dir, settings),
    )
    set_up_machine(
        request, options.seconds(wait, "--wait"), dry_run=dry_run, remove=remove, yes=yes
    )


@app.command()
def worker(
    servers: _Servers = None,
    token_file: _TokenFile = None,
    label: Annotated[
        list[str] | None,
        typer.Option(
            "--label",
            metavar="KEY=VALUE",
            help="Node label, which the token must allow with --allow-label; repeatable.",
        ),
    ] = None,
    name: _Name = None,
    advertise: Annotated[
        str | None,
        typer.Option(metavar="IP", help="Address at which others reach this worker's replicas."),
    ] = None,
    data_dir: Annotated[
        Path | None,
        options.folder("Directory for the worker's state; /var/lib/zlayerd-worker."),
    ] = None,
    user: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="The account of the daemon and its replicas. By default the daemon runs as root,"
            " and the replicas as zlayer-apps.",
        ),
    ] = None,
    as_new: _AsNew = False,
    proxy: _Proxy = None,
    config: _Config = None,
    settings: options.Settings = None,
    wait: _Wait = "20m",
    dry_run: _DryRun = False,
    remove: _Remove = False,
    yes: options.Yes = False,
) -> None:
    """Make this machine a worker, and wait until it has joined.

    It creates the replicas' account, the data folder, /etc/zlayer/worker.yaml, and the units of the
    daemon and its guard. It installs no system packages, but names those that are missing.

    Run again, it keeps the earlier options and changes only what differs. It takes over a unit
    that `zlayerd systemd print` made, and asks before it replaces a file that it did not write.

    Examples:
        zlayerd setup worker --server 10.0.0.1:3670 --token-file join.token
        zlayerd setup worker --set services.cache_size=20GiB --dry-run
        zlayerd setup worker --remove
    """
    values = {
        "name": name,
        "advertise": advertise,
        "cluster.servers": servers or None,
        "cluster.labels": options.labels(label, "--label") or None,
    }
    request = Request(
        role="worker",
        config=config,
        user=user,
        servers=servers or (),
        token_file=token_file,
        as_new=as_new,
        proxy=proxy,
        changes=_changes(values, data_dir, settings),
    )
    set_up_machine(
        request, options.seconds(wait, "--wait"), dry_run=dry_run, remove=remove, yes=yes
    )


def _changes(
    values: Mapping[str, Any], data_dir: Path | None, settings: Sequence[str] | None
) -> dict[str, Any]:
    changes = {key: value for key, value in values.items() if value is not None}
    if data_dir is not None:
        changes["data_dir"] = str(data_dir.absolute())
    return changes | options.labels(settings, "--set")


def set_up_machine(
    request: Request, wait_secs: int, *, dry_run: bool, remove: bool, yes: bool
) -> None:
    """Carry out `zlayerd setup` with these options."""

    def set_up(target: Target) -> None:
        plan = steps.plan_setup(request, target)
        if not _carry_out(plan, dry_run=dry_run, yes=yes):
            return
        steps.carry_out(steps.plan_record(request.role), output.plain_line)
        if wait_secs:
            _finish(target, wait_secs, is_changed=bool(plan))
        elif not plan:
            output.plain_line(_UNCHANGED)

    if remove and request != Request(role=request.role):
        raise typer.BadParameter("it takes only --dry-run and --yes", param_hint="--remove")
    with preflight.machine_for_setup():
        if remove:
            if _carry_out(plan := steps.plan_removal(request.role), dry_run=dry_run, yes=yes):
                kept = "the data, the configuration and the accounts were kept"
                output.plain_line(kept if plan else _UNCHANGED)
            return
        target = decide(request)
        if (rejoin := choose_rejoin_mode(request, target)) is None:
            try:
                set_up(target)
            except ConfigError:
                raise
            # That this machine is a clone of another shows only when its daemon starts.
            except ZLayerError as error:
                if (rejoin := choose_rejoin_mode(request, target, error)) is None:
                    raise
        if rejoin is not None:
            if not request.as_new:
                output.note(
                    f"the cluster refuses this {request.role}: it was removed, or is a clone"
                )
            set_up(decide(request, rejoin))


def _carry_out(plan: Sequence[Step], *, dry_run: bool, yes: bool) -> bool:
    """Confirm and run the steps, or with `dry_run` only show them. Return whether they ran."""
    if dry_run:
        _show(plan)
        return False
    if not yes:
        _ask(plan)
    steps.carry_out(plan, output.plain_line)
    return True


#: Seconds in which the other servers notice that one has moved or started.
_SETTLE_SECS = 15
_UNCHANGED = "nothing to change"


def _show(plan: Sequence[Step]) -> None:
    for step in plan:
        output.plain_line(f"would {step.text}")
        for line in step.difference.splitlines():
            output.plain_line(f"  {line}")
    if not plan:
        output.plain_line(_UNCHANGED)


def _ask(plan: Sequence[Step]) -> None:
    """Ask all questions before the first step, so that a no leaves the machine as it was."""
    with_question = [step for step in plan if step.question]
    for step in with_question:
        for line in step.difference.splitlines():
            output.note(line)
        if sys.stdin.isatty():
            confirm(step.question, refused="nothing was changed")
        else:
            output.note(step.question)
    if with_question and not sys.stdin.isatty():
        raise typer.BadParameter("there is no terminal to ask, so nothing was changed: pass --yes")


def _defects(role: str) -> list[Check]:
    """Return the checks that do not pass, once the servers' view of each other is current."""
    deadline = time.monotonic() + _SETTLE_SECS
    while True:
        defects = [check for check in examine_unit(role) if check["status"] != "ok"]
        may_pass = any(check["name"] in ("peers", "servers") for check in obstacles(defects))
        if not may_pass or time.monotonic() > deadline:
            return defects
        time.sleep(2)


def _finish(target: Target, wait_secs: int, *, is_changed: bool) -> None:
    """Wait until the daemon has joined; print what it lacks, and how other machines join."""
    config, role = target.config, target.daemon.role
    joined = readiness.wait_until_joined(target.daemon.unit, config, wait_secs, output.note)
    if obstacles(defects := _defects(role)):
        print_checks(defects)
        output.note(f"error: the {role} runs, but can't be used until `zlayerd doctor` passes")
        raise typer.Exit(exits.DEGRADED)
    lines: list[str] = []
    if role == "server":
        try:
            with readiness.local_api(config) as api:
                if invitation.write_join_token(api, target):
                    output.plain_line(f"write {steps.JOIN_TOKEN}")
                    is_changed = True
                lines = list(invitation.invitation(api, config))
        except (ApiError, ConfigError) as error:
            output.note(f"warning: the commands for other machines can't be printed: {error}")
    if not is_changed:
        output.plain_line(_UNCHANGED)
    output.plain_line(joined)
    if role == "server" and config.backups.is_enabled:
        output.plain_line(
            f"backups go to {config.backups.folder(config.data_dir)}; copy them to another machine,"
            f" and save the keys in {target.state.folder} and the data of volumes separately"
        )
    print_checks(defects)
    for line in lines:
        if not line.startswith(" "):
            output.plain_line()
        output.plain_line(line)
