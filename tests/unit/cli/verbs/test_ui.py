"""`zlayerd ui` does not show its link to the other users of a machine."""

import os
from pathlib import Path

import pytest

from zlayer_native.cli.verbs import ui


def test_only_a_process_of_another_account_counts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "17").mkdir()
    monkeypatch.setattr(ui, "_PROCESSES", tmp_path)
    monkeypatch.setattr(ui, "_FIRST_UID", own := os.getuid())
    monkeypatch.setattr(ui, "_SYSTEM_UIDS", ())
    assert not ui._has_other_users()
    monkeypatch.setattr(os, "getuid", lambda: own + 1)
    assert ui._has_other_users()
    monkeypatch.setattr(ui, "_FIRST_UID", own + 1)
    assert not ui._has_other_users()
