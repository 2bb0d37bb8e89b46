"""Fixtures of the tests of replicas."""

import tempfile
from pathlib import Path

import pytest


@pytest.fixture
def open_path():
    """A temporary folder that other accounts can pass through, unlike `tmp_path`."""
    with tempfile.TemporaryDirectory() as made:
        Path(made).chmod(0o711)
        yield Path(made)
