"""The limit of open files at a server's start."""

import logging
import resource

import pytest

from zlayer_native.node.cluster.server_runtime import raise_open_files_limit


@pytest.mark.parametrize(
    ("hard", "is_told"), [(4096, True), (65_536, False), (resource.RLIM_INFINITY, False)]
)
def test_a_low_open_file_limit_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, hard: int, is_told: bool
) -> None:
    limits = [(1024, hard)]
    monkeypatch.setattr(resource, "getrlimit", lambda kind: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", lambda kind, to: limits.append(to))
    with caplog.at_level(logging.WARNING, "zlayer_native"):
        raise_open_files_limit()
    assert limits[-1] == (hard, hard)
    assert ("LimitNOFILE" in caplog.text) == is_told
