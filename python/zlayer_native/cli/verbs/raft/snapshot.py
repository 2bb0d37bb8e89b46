"""`zlayerd raft snapshot`: save, inspect and restore backups of the control state."""

import contextlib
import shutil
import sys
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import DefaultTimeout
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.verbs.raft import saved_backup
from zlayer_native.cli.verbs.raft.backup_file import is_stream, plain_file, summary_of
from zlayer_native.cli.verbs.raft.restored_work import RestoredWork, volumes_of
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.client.admin import backups
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ConfigError
from zlayer_native.model import backup_frame, optional_core
from zlayer_native.model.text import text
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import temporary_folder
lazy from zlayer_native._bridge import backup as core
lazy from zlayer_native.cli.verbs.raft.backup_folder import BackupFolder
lazy from zlayer_native.cli.verbs.raft.restored_machine import RestoredMachine
lazy from zlayer_native.cli.verbs.raft.restoring import Restore

app = options.new_app("Save, inspect and restore backups.", group=True)

_STANDARD_OUTPUT = ("-", "/dev/stdout")

_File = Annotated[
    Path, typer.Argument(metavar="FILE", help="Backup file or pipe to read; - for standard input.")
]
#: Seconds for a server to write a backup and send it.
_SAVE_SECS = 60.0


@app.command()
def save(
    remote: Annotated[Remote, DefaultTimeout(_SAVE_SECS)],
    file: Annotated[
        Path,
        typer.Argument(metavar="FILE", help="New file or pipe to write; - for standard output."),
    ],
    artifacts: Annotated[
        Path | None,
        options.folder(
            "Also save the services' artifacts in this directory; backups can share one."
        ),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Save a backup of the current cluster state.

    The backup contains no token secrets and no private keys. The exception is a backup taken during
    a CA rotation: it contains the new CA's key, encrypted for the current CA.

    FILE covers all projects. Artifacts and outputs are not in it: save them with --artifacts. Nor
    is the data in volumes: save that with `zlayerd volume export`.

    FILE is created with mode 0600. If FILE is a pipe or standard output, only the backup is written
    to it.

    Example:
        zlayerd raft snapshot save backup.zlb
    """
    if str(file) in _STANDARD_OUTPUT or is_stream(file):
        _save_to_stream(file, remote, artifacts)
        return
    backups.check_new(file)
    with remote.connect() as api:
        size = backups.download(api, file, artifacts, output.note)
        header = saved_backup.verify_backup(file, api)
    summary = f"{file}: {text.size(size)}, {summary_of(header)}"
    output.outcome(output_format, {"file": str(file), "bytes": size, **header}, file, summary)


def _save_to_stream(file: Path, remote: Remote, artifacts: Path | None) -> None:
    """Copy a backup to standard output or a pipe, once it is here whole and has been checked."""
    is_output = str(file) in _STANDARD_OUTPUT
    if is_output and sys.stdout.isatty():
        raise ConfigError("standard output is a terminal; write the backup to a file or a pipe")
    with (
        remote.connect() as api,
        temporary_folder() as folder,
    ):
        copy = folder / "backup"
        size = backups.download(api, copy, artifacts, output.note)
        summary = summary_of(saved_backup.verify_backup(copy, api))
        with (
            copy.open("rb") as content,
            contextlib.nullcontext(sys.stdout.buffer) if is_output else file.open("wb") as target,
        ):
            shutil.copyfileobj(content, target)
            target.flush()
    output.note(f"{text.size(size)}, {summary}")


@app.command()
def inspect(file: _File, output_format: options.Output = Format.TABLE) -> None:
    """Verify a backup and summarize its contents.

    Example:
        zlayerd raft snapshot inspect backup.zlb
    """
    with plain_file(file) as plain:
        if optional_core.has_core():
            header = core.inspect_backup(plain)
            volumes = RestoredWork(plain, []).volumes
        else:
            header = backup_frame.read_header(plain)
            volumes = None
            output.note(
                "its checksum is right; only Linux can verify its contents, or list volumes"
            )
    facts = [
        ("cluster", Cell(header["cluster_id"])),
        ("index", Cell(header["applied_index"])),
        ("nodes", Cell(header["nodes"])),
        ("saved", Cell(f"{text.since(header['created_ms'])}")),
        ("state hash", Cell(header["hash"])),
        ("artifacts", Cell("not in this file; see `save --artifacts`")),
    ]
    if volumes:
        facts.append(("volumes", Cell(f"without the data of {volumes_of(volumes)}")))
    if "saved_hash" in header:
        facts.append(("hash when saved", Cell(header["saved_hash"])))
    output.show(
        output_format,
        {**header, "volumes": volumes},
        [header["cluster_id"]],
        lambda _: output.facts(facts),
    )


@app.command()
def restore(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            help="Folder of backups, of which the newest is restored; or a backup file or pipe,"
            " with - for standard input.",
        ),
    ],
    data_dir: Annotated[
        Path | None,
        options.folder(
            "Data directory of the restored server; required without --set-up. For a new cluster,"
            " it must be empty or not exist yet."
        ),
    ] = None,
    same_cluster: Annotated[
        bool,
        typer.Option(
            "--same-cluster",
            help="Restore as the same cluster after all its servers are lost. Workers reconnect"
            " automatically, and all replicas then restart together.",
        ),
    ] = False,
    set_up: Annotated[
        bool,
        typer.Option(
            "--set-up",
            help="With --same-cluster: also make this machine the server and start it, as `zlayerd"
            " setup server` does. It uses server.yaml from the folder of backups, if that exists.",
        ),
    ] = False,
    even_if_reachable: Annotated[
        bool,
        typer.Option(
            "--even-if-reachable",
            help="With --same-cluster: confirm that none of the old servers is running, even if"
            " something answers at an old address or this machine cannot check.",
        ),
    ] = False,
    keys: Annotated[
        Path | None,
        typer.Option(
            metavar="PATH",
            help="The old cluster's keys file, or a copy of its cluster/ directory; by default,"
            " cluster/ in the folder of backups. A new cluster needs them to decrypt the secrets.",
        ),
    ] = None,
    without_secrets: Annotated[
        bool,
        typer.Option(
            "--without-secrets",
            help="Restore even without the key of the secrets. You must then set each secret again"
            " with `zlayerd secret put`.",
        ),
    ] = False,
    cluster_id: options.ClusterId = None,
    node_id: Annotated[
        int | None,
        options.number(
            "ID of the first server. Defaults to the ID recorded in cluster/, or else to 1.",
            min=1,
            max=999,
        ),
    ] = None,
    artifacts: Annotated[
        Path | None, options.folder("Directory that `save --artifacts` wrote.")
    ] = None,
    allow_missing_artifacts: Annotated[
        bool,
        typer.Option(
            "--allow-missing-artifacts",
            help="Restore even if the --artifacts directory lacks some that the backup uses.",
        ),
    ] = False,
    config: options.ConfigFile = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Restore a cluster from a backup, or from the newest one in a folder.

    The backup, the keys and the artifacts are checked before anything is written. Run as root, the
    command gives the files to the server's account.

    Without --same-cluster, the result is a new cluster with a new CA, so workers must enrol again.
    API tokens stay valid. Start the cluster with `zlayerd server --data-dir DIR`.

    Pass --config if the server's configuration file sets cluster.worker_ca_dir or cluster.node_id.

    Examples:
        zlayerd raft snapshot restore /backup --same-cluster --set-up
        zlayerd raft snapshot restore backup.zlb --data-dir /var/lib/zlayerd
    """
    optional_core.require("zlayerd raft snapshot restore")
    if same_cluster and cluster_id is not None:
        raise ConfigError("--cluster-id is for a new cluster; --same-cluster keeps its id")
    for option, is_set in (("--even-if-reachable", even_if_reachable), ("--set-up", set_up)):
        if is_set and not same_cluster:
            raise ConfigError(f"{option} requires --same-cluster")
    if set_up and output_format is not Format.TABLE:
        raise typer.BadParameter("--set-up prints its steps as text", param_hint="--output")
    folder = BackupFolder(file) if str(file) != "-" and presence.is_dir(file) else None
    machine = None
    if set_up:
        saved_config = folder.saved("server.yaml") if folder else None
        machine = RestoredMachine(config, saved_config, data_dir, node_id)
        server = machine.server
    elif data_dir is None:
        raise typer.BadParameter(
            "missing; name a folder, or pass --set-up", param_hint="--data-dir"
        )
    else:
        server = StoppedServer.find(config, data_dir, node_id)
    restoring = Restore(
        source=file,
        folder=folder,
        server=server,
        keys=keys,
        artifacts=artifacts,
        allow_missing_artifacts=allow_missing_artifacts,
        without_secrets=without_secrets,
        output_format=output_format,
    )
    if same_cluster:
        restoring.as_same_cluster(machine, insists=even_if_reachable)
    else:
        restoring.as_new_cluster(cluster_id)
