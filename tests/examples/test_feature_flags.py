"""Flags that follow the values of the cluster."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from examples.feature_flags import Flags
from tests.harness import Cluster, eventually
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


def test_flags_follow_what_is_put_and_deleted(
    running: Cluster, settings: Callable[[str], dict[str, object]]
) -> None:
    running.cli("kv", "put", "flags/old", "on")
    with blocking.Client(**settings("feature_flags")) as client:
        flags = Flags(client)
        eventually(lambda: flags.is_on("old"), within=30, what="the flag of before")
        assert not flags.is_on("new-checkout")
        running.cli("kv", "put", "flags/new-checkout", "on")
        eventually(lambda: flags.is_on("new-checkout"), within=30, what="the new flag")
        running.cli("kv", "put", "flags/new-checkout", "off")
        running.cli("kv", "del", "flags/old")
        eventually(lambda: not flags.is_on("old"), within=30, what="the deleted flag is off")
        assert not flags.is_on("new-checkout")
