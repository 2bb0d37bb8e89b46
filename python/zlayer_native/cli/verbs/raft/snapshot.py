"""`zlayerd raft snapshot`: save, inspect and restore backups of the control state."""

from __future__ import annotations

import contextlib
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import DefaultTimeout
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.verbs.raft import backup_artifacts, saved_backup
from zlayer_native.cli.verbs.raft.restored_work import RESTART_WARNING, RestoredWork, volumes_of
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.client.admin import backups
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ConfigError
from zlayer_native.model import backup_frame, optional_core
from zlayer_native.model.text import text
from zlayer_native.system.files.deletion import temporary_folder
from zlayer_native.system.files.limited_input import opened

if TYPE_CHECKING:
    from zlayer_native.model.generated.admin import BackupHeader

app = options.new_app("Save, inspect and restore backups.", group=True)

_STANDARD_OUTPUT = ("-", "/dev/stdout")
#: Chunk size, and maximum total size, for copying a backup from a pipe.
_PIECE_BYTES, _STREAM_BYTES_MAX = 1 << 20, 16 << 30

_File = Annotated[
    Path, typer.Argument(metavar="FILE", help="Backup file or pipe to read; - for standard input.")
]
#: Seconds for a server to write a backup and send it.
_SAVE_SECS = 60.0
#: Maximum number of files that an error message lists.
_NAMED_MAX = 5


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
    if str(file) in _STANDARD_OUTPUT or _is_stream(file):
        _save_to_stream(file, remote, artifacts)
        return
    backups.check_new(file)
    with remote.connect() as api:
        size = backups.download(api, file, artifacts, output.note)
        header = saved_backup.verify_backup(file, api)
    summary = f"{file}: {text.size(size)}, {_summary(header)}"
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
        summary = _summary(saved_backup.verify_backup(copy, api))
        with (
            copy.open("rb") as content,
            contextlib.nullcontext(sys.stdout.buffer) if is_output else file.open("wb") as target,
        ):
            shutil.copyfileobj(content, target)
            target.flush()
    output.note(f"{text.size(size)}, {summary}")


def _is_stream(file: Path) -> bool:
    """Whether a name leads to a pipe or the like, as `>(gzip > FILE)` does."""
    return file.exists() and not (file.is_file() or file.is_dir())


@contextlib.contextmanager
def _plain_file(file: Path) -> Iterator[Path]:
    """Yield a file that can be read twice: `file`, or a copy of a pipe or of standard input."""
    is_input = str(file) == "-"
    if not (is_input or _is_stream(file)):
        yield file
        return
    with temporary_folder() as folder:
        copy = folder / ("standard-input" if is_input else "pipe")
        with opened(file) as content, copy.open("wb") as target:
            start = content.read(len(backup_frame.MAGIC))
            target.write(start)
            # Without the magic number, the core rejects the input anyway, and it may be endless.
            while start == backup_frame.MAGIC and (piece := content.read(_PIECE_BYTES)):
                if target.tell() + len(piece) > _STREAM_BYTES_MAX:
                    raise ConfigError(
                        f"{file}: at most {_STREAM_BYTES_MAX >> 30} GiB can be read from a pipe:"
                        " pass the path of the backup file instead"
                    )
                target.write(piece)
        yield copy


@app.command()
def inspect(file: _File, output_format: options.Output = Format.TABLE) -> None:
    """Verify a backup and summarize its contents.

    Example:
        zlayerd raft snapshot inspect backup.zlb
    """
    with _plain_file(file) as plain:
        if optional_core.has_core():
            header = _inspect(plain)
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
    file: _File,
    data_dir: Annotated[
        Path,
        options.folder(
            "Data directory for the first server of the new cluster; it must be empty or not"
            " exist yet. With --same-cluster, it must contain the cluster/ directory of one of"
            " the old servers."
        ),
    ],
    same_cluster: Annotated[
        bool,
        typer.Option(
            "--same-cluster",
            help="Restore as the same cluster after all its servers are lost. Workers reconnect"
            " automatically, and all replicas then restart together.",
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
            help="The old cluster's keys file, or a copy of its cluster/ directory. A new cluster"
            " needs them to decrypt the secrets.",
        ),
    ] = None,
    without_secrets: Annotated[
        bool,
        typer.Option(
            "--without-secrets",
            help="Restore a new cluster without the old keys. You must then set each secret again"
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
    """Create a new cluster, with a new CA, from a backup.

    Certificates and join tokens of the old cluster are not valid in the new one, so workers must
    enrol again. API tokens stay valid. Start the cluster with `zlayerd server --data-dir DIR`.

    Pass --config if the server's configuration file sets cluster.worker_ca_dir or cluster.node_id.

    Examples:
        zlayerd raft snapshot restore backup.zlb --data-dir /var/lib/zlayerd
        zlayerd raft snapshot restore backup.zlb --data-dir /var/lib/zlayerd --same-cluster
    """
    optional_core.require("zlayerd raft snapshot restore")
    if same_cluster and cluster_id is not None:
        raise ConfigError("--cluster-id is for a new cluster; --same-cluster keeps its id")
    if same_cluster and (keys is not None or without_secrets):
        raise ConfigError(
            "--keys and --without-secrets are for a new cluster; --same-cluster keeps its keys"
        )
    if even_if_reachable and not same_cluster:
        raise ConfigError("--even-if-reachable requires --same-cluster")
    server = StoppedServer.find(config, data_dir, node_id)
    saved = backup_artifacts.verified(artifacts)
    with _plain_file(file) as plain:
        work = RestoredWork(plain, [*saved, *server.data_dir.glob("artifacts/*")])
        if artifacts and not allow_missing_artifacts:
            work.require_artifacts(artifacts)
        if same_cluster:
            _resume(plain, server, even_if_reachable, output_format, work)
        else:
            _restore(
                plain,
                server,
                cluster_id,
                output_format,
                keys,
                work,
                without_secrets=without_secrets,
            )
    backup_artifacts.restore(saved, server.data_dir)
    work.print_notes(is_same_cluster=same_cluster)


def _resume(
    file: Path, server: StoppedServer, insists: bool, output_format: Format, work: RestoredWork
) -> None:
    from zlayer_native.cli.verbs.raft.recovery import resume_cluster

    own_id = resume_cluster(file, server, insists=insists)
    header = _inspect(file)
    data_dir = server.data_dir
    report = {"cluster_id": header["cluster_id"], "data_dir": str(data_dir), "restored": header}
    message = f"server {own_id} goes on alone with {_summary(header)}"
    output.outcome(output_format, report | work.document(), header["cluster_id"], message)
    output.note(RESTART_WARNING)
    output.note(
        "singletons start again when each node has reconnected and stopped its old replicas. Stop"
        " the replicas on the lost servers, and on machines that joined after the backup, yourself"
    )
    output.note(
        "no other server of the old cluster may ever run again. A lock that was taken since the"
        " backup is free at once, though its holder may rely on it for its TTL: 30 seconds unless a"
        " program chose another, an hour at most. Once the last of those servers has been stopped"
        f" for that long, start this one: {server.start_command}"
    )


def _restore(
    file: Path,
    server: StoppedServer,
    cluster_id: str | None,
    output_format: Format,
    keys: Path | None,
    work: RestoredWork,
    *,
    without_secrets: bool,
) -> None:
    from zlayer_native._bridge.backup import restore_backup
    from zlayer_native.cli.verbs.raft.restored_secrets import RestoredSecrets
    from zlayer_native.node.identity.authority import Authority
    from zlayer_native.node.identity.names import new_cluster_id
    from zlayer_native.node.serving.admin_token import api_tokens
    from zlayer_native.system.files import private_files as files

    header = _inspect(file)
    data_dir = server.data_dir
    new_id = cluster_id or new_cluster_id()
    if new_id == header["cluster_id"]:
        raise ConfigError(
            f"--cluster-id {new_id} is the id of the old cluster; the new cluster needs a"
            " different id, so that the old cluster's certificates are not valid in it. To bring"
            " the same cluster back, leave it out and add --same-cluster"
        )
    if contents := _contents(data_dir):
        raise ConfigError(
            f"--data-dir {data_dir} is not empty: it holds {contents}; a restore overwrites nothing"
        )
    if contents := _contents(server.ca_dir):
        raise ConfigError(
            f"cluster.worker_ca_dir {server.ca_dir} is not empty: it holds {contents}; a new"
            " cluster needs new keys. Move these files away, or keep the cluster with"
            " --same-cluster"
        )
    secrets = RestoredSecrets(file, keys, server.ca, may_lose=without_secrets)
    files.make_private_dir(data_dir)
    authority = Authority.create(server.ca_dir, new_id)
    resealed = secrets.under(authority.secret_key) or None
    restore_backup(file, data_dir / "control", authority.cluster_id, server.node_id or 1, resealed)
    api_tokens(data_dir)
    report = {"cluster_id": authority.cluster_id, "data_dir": str(data_dir), "restored": header}
    message = f"cluster {authority.cluster_id} with {_summary(header)}"
    output.outcome(output_format, report | work.document(), authority.cluster_id, message)
    output.note(
        "the old workers may still run their replicas, so services treat them as lost nodes and"
        " singletons wait, as do new volumes. Once they and the old servers are stopped or have"
        " enrolled again, run `zlayerd node remove --state Unreachable`"
    )
    if secrets.lost:
        output.note(
            "services wait for their secrets: `zlayerd secret ls` shows which are missing; set"
            " each with `zlayerd secret put NAME`"
        )
    if secrets.is_any_lost_for_job:
        output.note("jobs of sbatch have lost their scripts: remove them, and submit them again")
    output.note(f"start it: {server.start_command}")


def _contents(folder: Path) -> str:
    """Name some of what a folder holds; empty if it holds nothing or is not there.

    The `lost+found` of a fresh file system does not count.
    """
    if not folder.exists():
        return ""
    names = sorted(
        path.name for path in folder.iterdir() if path.name != "lost+found" or not path.is_dir()
    )
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return ", ".join(names[:_NAMED_MAX]) + more


def _inspect(file: Path) -> BackupHeader:
    from zlayer_native._bridge.backup import inspect_backup

    return inspect_backup(file)


def _summary(header: BackupHeader) -> str:
    return f"{header['nodes']} nodes at index {header['applied_index']} of {header['cluster_id']}"
