"""The folders of named volumes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from zlayer_native.replicas import volumes
from zlayer_native.replicas.cause import Unsupported

REPLICA: Any = {"service": "db", "slot": 0, "spec": {"volumes": {"data": {}}}}


def test_a_bare_mount_point_is_not_taken_for_the_volume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as mounted:
        mounted.setattr(volumes, "has_mount", lambda _: True, raising=False)
        path = Path(volumes.prepare_volumes(REPLICA, tmp_path, None)["VOLUME_DATA"])
    with pytest.raises(Unsupported, match="has lost its disk"):
        volumes.prepare_volumes(REPLICA, tmp_path, None)
    (path / "copied from the disk").touch()
    volumes.prepare_volumes(REPLICA, tmp_path, None)
    (path / "copied from the disk").unlink()
    volumes.prepare_volumes(REPLICA, tmp_path, None)
