import os

import pytest

from tests.unit.replicas.network.machines import two_machines


@pytest.fixture
def machines(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    with two_machines(tmp_path) as both:
        yield both
