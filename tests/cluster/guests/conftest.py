import contextlib

import pytest

from tests.cluster.guests.programs import Program


@pytest.fixture
def program():
    """Starts programs, and ends them with the test."""
    with contextlib.ExitStack() as exits:

        def start(preamble=""):
            exits.callback((started := Program(preamble)).end_with_children)
            return started

        yield start


@pytest.fixture
def data(tmp_path):
    return tmp_path / "data"
