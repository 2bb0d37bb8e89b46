"""The pytest plugin: the fixture `zlayer_cluster`. `docs/guides/testing.md` shows its use.

pytest imports this module at every start, in any version: it loads nothing else until a test asks
for a cluster, and uses only hooks that old versions have too.
"""

import sys
from collections.abc import Iterator
from typing import Any

import pytest

lazy from zlayer_native.model import optional_core
lazy from zlayer_native.pytest_plugin.cluster import TemporaryCluster

__all__ = ["TemporaryCluster", "zlayer_cluster"]

_OPTIONS = ("servers", "workers", "settings", "timeout")


def __dir__() -> list[str]:
    """Leave out the lazy imports, which pytest would load in its search for hooks and fixtures."""
    return [name for name in globals() if name not in ("TemporaryCluster", "optional_core")]


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers",
        "zlayer_cluster(servers=1, workers=0, settings={}, timeout=60): options of the fixture"
        " zlayer_cluster",
    )


@pytest.fixture
def zlayer_cluster(request: pytest.FixtureRequest) -> "Iterator[TemporaryCluster]":
    """A real cluster on loopback for one test, with clients, workers, services and faults.

    It has one server and no worker, unless `@pytest.mark.zlayer_cluster(servers=3, workers=2)`
    says otherwise.
    """
    optional_core.require("zlayer_cluster")
    options: dict[str, Any] = {}
    # The marker of a test overrides that of its class or module, option by option.
    for marker in reversed(list(request.node.iter_markers("zlayer_cluster"))):
        if wrong := [
            *map(repr, marker.args),
            *(kwarg for kwarg in marker.kwargs if kwarg not in _OPTIONS),
        ]:
            pytest.fail(
                f"@pytest.mark.zlayer_cluster: unexpected {', '.join(wrong)}; it takes the keywords"
                f" {', '.join(_OPTIONS)}",
                pytrace=False,
            )
        options |= marker.kwargs
    with TemporaryCluster(**options) as cluster:
        yield cluster


def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Add the logs of a failed test's clusters to the report, which pytest makes next."""
    module = sys.modules.get(f"{__name__}.cluster")
    if module is None or call.excinfo is None:
        return
    if call.excinfo.errisinstance((pytest.skip.Exception, pytest.xfail.Exception)):
        return
    values = (getattr(item, "funcargs", None) or {}).values()
    for cluster in dict.fromkeys(
        value for value in values if isinstance(value, module.TemporaryCluster)
    ):
        for name, text in cluster.logs().items():
            item.add_report_section(call.when, f"zlayer {name}", text)
