"""Detection of folders on file systems that do not persist."""

from pathlib import Path

import pytest

from zlayer_native.system.machine.durability import why_ephemeral

MOUNTS = """\
1 0 0:1 / / rw - overlay overlay rw
2 1 0:2 / /data rw shared:1 - ext4 /dev/sda rw
3 2 0:3 / /data/run\\040time rw - tmpfs none rw
4 2 0:4 / /data/stacked rw - tmpfs none rw
5 4 0:5 / /data/stacked rw - xfs /dev/sdb rw
what is this
"""


@pytest.mark.parametrize(
    ("folder", "kind"),
    [
        ("/opt/zlayer", "overlay"),
        ("/data/zlayer", None),
        ("/data/run time/zlayer/identity", "tmpfs"),
        ("/data/run timer", None),
        ("/data/stacked/zlayer", None),
    ],
)
def test_non_persistent_file_systems_are_detected(tmp_path: Path, folder: str, kind: str | None):
    mounts = tmp_path / "mountinfo"
    mounts.write_text(MOUNTS)
    why = why_ephemeral(Path(folder), mounts)
    assert (why is None) if kind is None else (why is not None and f"({kind})" in why)


def test_a_missing_mount_table_gives_no_warning(tmp_path: Path):
    assert why_ephemeral(tmp_path, tmp_path / "none") is None
