"""A server that follows a rotation of the CA."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from zlayer_native.errors import IdentityError
from zlayer_native.node.cluster import ca_rotation


@pytest.mark.parametrize("failures", [0, 1])
def test_the_ports_drop_the_old_ca_as_soon_as_the_rotation_ends(failures, tmp_path, monkeypatch):
    monkeypatch.setattr(ca_rotation, "_POLL_SECS", 0)
    core, steps = Mock(is_stopped=False, read_barrier=AsyncMock()), Mock()

    def ended():
        core.is_stopped = core.ca.call_count > 10
        return {"rotation": None, "certificate": "the next CA", "is_taken": False}

    core.ca.side_effect = ended
    steps.authority.trust.return_value = False
    steps.ports.refresh.side_effect = [*[IdentityError("disk full")] * failures, None]
    asyncio.run(ca_rotation.follow_ca_rotation(core, steps.authority, tmp_path, steps.ports, 1))
    done = [name for name, _, _ in steps.mock_calls]
    assert done == ["authority.trust", "ports.refresh"] * (failures + 1)
