import os

import pytest

from tests.requirements import require


@pytest.fixture(scope="package", autouse=True)
def _host() -> None:
    if os.geteuid() != 0:
        pytest.skip("making a machine's disk needs root")
    commands = {"systemd-nspawn": "systemd-container", "ip": "iproute2"}
    commands |= {"psql": "postgresql-client", "ssh": "openssh-client", "strip": "binutils"}
    require(by="test-machines-setup", **commands)
