"""The work of `zlayerd raft snapshot restore`. All checks come before the first write."""

import contextlib
import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge import backup as core
from zlayer_native.cli import output
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.raft import backup_artifacts, recovery
from zlayer_native.cli.verbs.raft.backup_file import plain_file, summary_of
from zlayer_native.cli.verbs.raft.backup_folder import BackupFolder, newer_sibling
from zlayer_native.cli.verbs.raft.restored_files import find_owner, writing_for
from zlayer_native.cli.verbs.raft.restored_secrets import RestoredSecrets
from zlayer_native.cli.verbs.raft.restored_work import RESTART_WARNING, RestoredWork
from zlayer_native.cli.verbs.raft.saved_keys import SavedKeys
from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.errors import ConfigError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import has_authority
from zlayer_native.identity.names import new_cluster_id
from zlayer_native.model.generated.admin import BackupHeader
from zlayer_native.model.text import text
from zlayer_native.node.serving.admin_token import api_tokens
from zlayer_native.system.files import presence
lazy from zlayer_native.cli.verbs.raft.restored_machine import RestoredMachine

#: Maximum number of files that an error message lists.
_NAMED_MAX = 5
#: Milliseconds by which the clocks of two machines may differ without a warning.
_CLOCK_SKEW_MS = 60_000


class _Backup(NamedTuple):
    """A backup that has been verified, with the files of its artifacts."""

    file: Path
    header: BackupHeader
    work: RestoredWork
    artifacts: list[Path]


@dataclass(frozen=True, kw_only=True)
class Restore:
    """The options that both kinds of restore have. `source` is a backup, or else `folder`."""

    source: Path
    folder: BackupFolder | None
    server: StoppedServer
    keys: Path | None
    artifacts: Path | None
    allow_missing_artifacts: bool
    without_secrets: bool
    output_format: Format

    def _saved_keys(self, *, may_search: bool) -> SavedKeys | None:
        path = self.keys or (self.folder.saved("cluster") if self.folder and may_search else None)
        return None if path is None else SavedKeys.read(path)

    def as_same_cluster(self, machine: RestoredMachine | None, *, insists: bool) -> None:
        """Restore with the old keys; with a `machine`, also set the server up and start it."""
        server = self.server
        given = self._saved_keys(may_search=not has_authority(server.ca_dir))
        keys = recovery.keys_for(server, given)
        with self._verified_backup(keys) as backup:
            cluster_id = backup.header["cluster_id"]
            try:
                own_id = recovery.check_resumable(backup.file, server, keys, insists=insists)
            except recovery.KeysOfOtherCa as error:
                error.add_note(self._advise_on_other_ca(keys))
                raise
            if (authority := keys.open(server.ca, needs_passphrase=False)) is not None:
                secrets = RestoredSecrets(backup.file, authority)
                # An earlier restore may have lost some secrets, which says nothing about the keys.
                if secrets.are_all_lost and not self.without_secrets:
                    raise secrets.refusal(keys.path)
            if machine:
                machine.check(cluster_id, own_id, core.read_trust(backup.file)["servers"])
            with writing_for(server, machine.create_account() if machine else find_owner(server)):
                recovery.resume_cluster(backup.file, server, keys, own_id)
                backup_artifacts.restore(backup.artifacts, server.data_dir)
        self._report(backup, cluster_id, f"server {own_id} goes on alone")
        output.note(
            "singletons start again when each node has reconnected and stopped its old replicas."
            " Stop the replicas on the lost servers, and on machines that joined after the backup,"
            " yourself"
        )
        backup.work.print_notes(is_same_cluster=True)
        if machine:
            output.note("no other server of the old cluster may ever run again")
            output.note("all replicas restart once, when their workers reconnect")
            machine.start()
            return
        output.note(RESTART_WARNING)
        output.note(
            "no other server of the old cluster may ever run again. A lock that was taken since the"
            " backup is free at once, though its holder may rely on it for its TTL: 30 seconds"
            " unless a program chose another, an hour at most. Once the last of those servers has"
            f" been stopped for that long, start this one: {server.start_command}"
        )

    def as_new_cluster(self, cluster_id: str | None) -> None:
        """Restore with a new id and a new CA."""
        server, keys = self.server, self._saved_keys(may_search=not self.without_secrets)
        new_id = cluster_id or new_cluster_id()
        with self._verified_backup(keys) as backup:
            _check_unused(server, new_id, backup.header)
            secrets = RestoredSecrets(backup.file, keys.open(server.ca) if keys else None)
            if secrets.lost and not self.without_secrets:
                raise secrets.refusal(keys.path if keys else None)
            with writing_for(server, find_owner(server)):
                authority = Authority.create(server.ca_dir, new_id)
                resealed = secrets.under(authority.secret_key) or None
                control = server.data_dir / "control"
                core.restore_backup(backup.file, control, new_id, server.node_id or 1, resealed)
                api_tokens(server.data_dir)
                backup_artifacts.restore(backup.artifacts, server.data_dir)
        self._report(backup, new_id, f"cluster {new_id}")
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
            output.note(
                "jobs of sbatch have lost their scripts: remove them, and submit them again"
            )
        output.note(f"start it: {server.start_command}")
        backup.work.print_notes(is_same_cluster=False)

    @contextlib.contextmanager
    def _verified_backup(self, keys: SavedKeys | None) -> Iterator[_Backup]:
        """Choose the backup, show its age, and verify it and its artifacts."""
        folder = self.folder
        chosen = folder.newest(keys) if folder else self.source
        artifacts = backup_artifacts.verified(self.artifacts)
        with plain_file(chosen) as file:
            header = core.inspect_backup(file)
            _show_age(chosen, header)
            if not folder and (newer := newer_sibling(file, header)):
                output.note(
                    f"warning: this is not the newest backup; {newer} has a later state. Name the"
                    " folder of all backups to restore the newest"
                )
            work = RestoredWork(file, [*artifacts, *self.server.data_dir.glob("artifacts/*")])
            if folder:
                artifacts += work.find_missing_artifacts(folder.find_artifact)
            if (folder or self.artifacts) and not self.allow_missing_artifacts:
                work.require_artifacts(self.artifacts or self.source)
            yield _Backup(file, header, work, artifacts)

    def _advise_on_other_ca(self, keys: SavedKeys) -> str:
        advice = (
            "hint: these keys can still restore a new cluster, without --same-cluster, but all"
            " workers must enrol again"
        )
        for candidate in self.folder.intact_backups(keys.cluster_id) if self.folder else ():
            cas = core.read_trust(candidate.file)["cas"]
            if any(cas) and keys.fit(cas):
                name = shlex.quote(str(candidate.file))
                return f"{advice}. The keys are older than the backup, and fit {name}"
        return advice

    def _report(self, backup: _Backup, cluster_id: str, subject: str) -> None:
        report = {
            "cluster_id": cluster_id,
            "data_dir": str(self.server.data_dir),
            "file": str(backup.file if self.folder else self.source),
            "restored": backup.header,
            **backup.work.document(),
        }
        message = f"{subject} with {summary_of(backup.header)}"
        output.outcome(self.output_format, report, cluster_id, message)


def _show_age(file: Path, header: BackupHeader) -> None:
    saved_ms = header["created_ms"]
    if saved_ms > time.time() * 1000 + _CLOCK_SKEW_MS:
        output.note(
            f"warning: the age of {file} is unknown, because it is dated in the future, at"
            f" {text.local_time(saved_ms)}: the server's clock was ahead, or this one is behind"
        )
    else:
        output.note(f"{file} was saved {text.since(saved_ms)}, at {text.local_time(saved_ms)}")


def _check_unused(server: StoppedServer, new_id: str, header: BackupHeader) -> None:
    """Check that a new cluster would take over neither the old one's id nor any files."""
    if new_id == header["cluster_id"]:
        raise ConfigError(
            f"--cluster-id {new_id} is the id of the old cluster; the new cluster needs a"
            " different id, so that the old cluster's certificates are not valid in it. To bring"
            " the same cluster back, leave it out and add --same-cluster"
        )
    if contents := _contents(server.data_dir):
        raise ConfigError(
            f"--data-dir {server.data_dir} is not empty: it holds {contents}; a restore overwrites"
            " nothing"
        )
    if contents := _contents(server.ca_dir):
        raise ConfigError(
            f"cluster.worker_ca_dir {server.ca_dir} is not empty: it holds {contents}; a new"
            " cluster needs new keys. Move these files away, or keep the cluster with"
            " --same-cluster"
        )


def _contents(folder: Path) -> str:
    """Name some of what a folder holds; empty if it holds nothing or is not there.

    The `lost+found` of a fresh file system does not count.
    """
    if not presence.exists(folder):
        return ""
    names = sorted(
        path.name
        for path in folder.iterdir()
        if path.name != "lost+found" or not presence.is_dir(path)
    )
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return ", ".join(names[:_NAMED_MAX]) + more
