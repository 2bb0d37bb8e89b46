"""A task that leaves a mount behind. `unit/replicas/isolation/test_mounts.py` has all folders."""

from pathlib import Path

import pytest

from tests.data_set import data_set
from tests.harness import cluster, eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster


def test_a_folder_with_a_mount_is_named_in_an_event_and_deleted_after_the_unmount(
    tmp_path: Path,
) -> None:
    with data_set(tmp_path) as data, cluster(tmp_path) as server:
        server.start_worker("a", server.token())
        script = f'echo "$TMPDIR" >{tmp_path}/note; mkdir "$TMPDIR/in"'
        script += f'; mount --bind {data.path} "$TMPDIR/in" && exit 7'
        assert server.cli_result("run", "--", "sh", "-c", script).returncode == 7
        folder = Path((tmp_path / "note").read_text().strip())

        def details() -> list[str]:
            events = server.events()
            return [event["detail"] for event in events if event["kind"] == "deletion_deferred"]

        eventually(details, within=PATIENCE, what="an event")
        assert details() == [f"{folder} will be deleted once {folder}/in is unmounted"]
        data.unmount()
        eventually(lambda: not folder.exists(), within=PATIENCE, what="the folder is deleted")
        assert data.is_untouched()
