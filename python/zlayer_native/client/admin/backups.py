"""Downloads a backup, and its artifacts into a directory where each is named by its SHA-256."""

from collections.abc import Callable, Mapping
from pathlib import Path

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.generated.paths import RAFT_SNAPSHOT, artifact_path
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ConfigError, ZLayerError
from zlayer_native.model.saved_artifacts import verify_artifact
from zlayer_native.model.text import text
from zlayer_native.system.files import presence


def check_new(file: Path) -> None:
    """Raise `ConfigError` if a backup would overwrite this file."""
    if presence.exists(file):
        raise ConfigError(f"{file}: already exists; a backup never overwrites a file")


def download(api: Api, file: Path, artifacts: Path | None, note: Callable[[str], None]) -> int:
    """Download a backup, and its artifacts if a directory is given; return the backup's size."""
    # Listed before and after, since a service may change while the backup is made.
    used = _in_use(api) if artifacts else {}
    size = api.download(RAFT_SNAPSHOT, file)
    try:
        _save_artifacts(api, used | _in_use(api), artifacts, note)
    except ZLayerError as error:
        if artifacts:
            file.unlink()  # So that the same command can be run again.
            raise
        note(f"the backup contains no artifacts, and they could not be listed: {error}")
    return size


def _in_use(api: Api) -> dict[str, int]:
    """Return the size of each artifact that a retained service or job version uses, by hash."""
    try:
        return {item["sha256"]: item["size"] for item in api.artifacts_index()["items"]}
    except ApiError as error:
        if is_transient(error):
            raise
        return {}  # The server predates artifacts. Any other error also fails the backup itself.


def _save_artifacts(
    api: Api, artifacts: Mapping[str, int], folder: Path | None, note: Callable[[str], None]
) -> None:
    """Download the artifacts that `folder` lacks; without a folder, say that they are left out."""
    amount = f"{len(artifacts)} artifact{'s' * (len(artifacts) != 1)}"
    amount += f" ({text.size(sum(artifacts.values()))})"
    if folder is None:
        if artifacts:
            note(
                f"the backup does not contain the {amount} that services use: save them with"
                " --artifacts DIR, or apply those services again after a restore"
            )
        return
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise ConfigError(f"--artifacts {folder}: can't be created: {error.strerror}") from None
    for sha256 in artifacts:
        file = folder / sha256
        if not presence.exists(file):
            api.download(artifact_path(sha256), file)
        verify_artifact(file)
    note(f"{folder} has the backup's {amount}")
