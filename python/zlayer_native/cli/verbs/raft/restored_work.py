"""What a restore lacks, repeats or leaves out of the services and jobs in a backup."""

from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.projects import shown
from zlayer_native.model.text import text
lazy from zlayer_native._bridge import backup as core

#: Maximum number of services or jobs that a message lists by name.
_NAMED_MAX = 10

#: What happens when the server of a cluster that was taken back to an earlier state starts.
RESTART_WARNING = (
    "warning: when this server starts, all replicas of all services restart together, whatever"
    " their `update` settings, so each service is down until its replicas are ready again. They"
    " keep running until then: choose the moment"
)


class RestoredWork:
    """The services and jobs of a backup, checked before the restore writes anything.

    Args:
        backup: the backup's file.
        artifacts: the files that the restored server will have, each named by its SHA-256.
    """

    def __init__(self, backup: Path, artifacts: Sequence[Path]) -> None:
        self._work = core.read_work(backup)
        #: Qualified names of the volumes, whose data no backup holds.
        self.volumes = self._work["volumes"]
        present = {file.name for file in artifacts}
        self._missing = {
            sha256: users
            for sha256, users in self._work["artifacts"].items()
            if sha256 not in present
        }

    def find_missing_artifacts(self, find: Callable[[str], Path | None]) -> list[Path]:
        """Look up each missing artifact by its SHA-256, and return the files that were found."""
        found = [file for sha256 in self._missing if (file := find(sha256))]
        for file in found:
            del self._missing[file.name]
        return found

    def require_artifacts(self, folder: Path) -> None:
        """Refuse a folder of artifacts that is not complete."""
        if self._missing:
            raise ConfigError(
                f"{folder} lacks {self._describe_missing()}, such as"
                f" {next(iter(self._missing))}:"
                " name a folder that has intact copies with --artifacts, or add"
                " --allow-missing-artifacts and apply those files again after the restore"
            )

    def document(self) -> dict[str, list[str]]:
        """Return the fields that this adds to the command's JSON."""
        return {
            "missing_artifacts": [*self._missing],
            "unfinished_jobs": self._work["unfinished"],
            "missed_schedules": [*self._work["due"]],
            "volumes": self.volumes,
        }

    def print_notes(self, *, is_same_cluster: bool) -> None:
        """Say what the operator has to do or to expect."""
        if self._missing:
            output.note(
                f"the restored server lacks {self._describe_missing()}."
                " A node without a cached copy can't"
                " start them: apply their files again, or copy the folder of `save --artifacts`"
                " to artifacts/ in the data directory. Outputs do not come back by applying files:"
                " `zlayerd job trigger NAME` makes those of a job again"
            )
        if self.volumes:
            cause = (
                "One that was made or moved since the backup waits"
                if is_same_cluster
                else "Their services wait. Enrol the workers again with their data folders kept"
            )
            output.note(
                f"the data of {volumes_of(self.volumes)} is on the nodes, not in the backup."
                f" {cause}; once the nodes are connected, `zlayerd volume adopt --all` takes what"
                " they have"
            )
        if unfinished := self._work["unfinished"]:
            output.note(
                f"jobs with unfinished runs in the backup: {_list_first_names(unfinished)}."
                " Their tasks that"
                " finished after the backup was saved run again, unless you cancel those runs"
            )
        if due := [f"{name} ({text.local_time(at)})" for name, at in self._work["due"].items()]:
            output.note(
                "schedules that have been due since the backup was saved:"
                f" {_list_first_names(due)}. Those"
                " runs may have happened, so they count as missed and are not started; `zlayerd"
                " job trigger NAME` starts one"
            )

    def _describe_missing(self) -> str:
        users = sorted({name for names in self._missing.values() for name in names})
        count = len(self._missing)
        return f"{count} artifact{'s' * (count != 1)} of {_list_first_names(users)}"


def volumes_of(names: Collection[str]) -> str:
    """Count volumes, and name some."""
    return f"{len(names)} volume{'s' * (len(names) != 1)} ({_list_first_names(names)})"


def _list_first_names(names: Collection[str]) -> str:
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return ", ".join([*map(shown, names)][:_NAMED_MAX]) + more
