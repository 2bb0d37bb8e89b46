"""Flags that follow the values of the cluster."""

from collections.abc import Callable

import pytest

from examples.feature_flags import feature_flags
from tests.harness import Cluster, eventually
from zlayer_native import blocking

pytestmark = pytest.mark.cluster


def test_flags_follow_what_is_put_and_deleted(
    running: Cluster, settings: Callable[[str], dict[str, object]]
) -> None:
    running.cli("kv", "put", "flags/old", "on")
    with blocking.Client(**settings("feature_flags")) as client, feature_flags(client) as is_on:
        assert is_on("old")
        assert not is_on("new-checkout")
        running.cli("kv", "put", "flags/new-checkout", "on")
        eventually(lambda: is_on("new-checkout"), within=30, what="the new flag")
        running.cli("kv", "put", "flags/new-checkout", "off")
        running.cli("kv", "del", "flags/old")
        eventually(lambda: not is_on("old"), within=30, what="the deleted flag is off")
        assert not is_on("new-checkout")
