"""Whether an imported archive's data may be named after a node."""

import subprocess
from pathlib import Path

from zlayer_native.api.operations.volume_naming import SLOT_NAMED_HEADER, is_slot_named
from zlayer_native.replicas.storage import volume_archive


def test_only_an_export_says_how_its_data_is_named(tmp_path: Path):
    (tmp_path / "queue").touch()
    export = b"".join(volume_archive.pack(tmp_path)) + volume_archive.END
    of_tar = subprocess.check_output(["tar", "-C", tmp_path, "-c", "."])
    archives = (SLOT_NAMED_HEADER + export, export, of_tar, b"")
    assert [*map(is_slot_named, archives)] == [True, False, None, None]
    assert subprocess.check_output(["tar", "-t"], input=archives[0]).split() == [b"./", b"./queue"]
