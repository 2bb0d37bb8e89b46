"""Refuses to run without pytest-benchmark, and says when the core is not optimised."""

from typing import Any

import pytest

from zlayer_native._bridge.build import UNOPTIMISED, is_optimised


def pytest_configure(config: pytest.Config) -> None:
    if not config.pluginmanager.hasplugin("benchmark"):
        raise pytest.UsageError(
            "these benchmarks need pytest-benchmark: run `pip install pytest-benchmark`"
        )


def pytest_terminal_summary(terminalreporter: Any) -> None:
    if not is_optimised():
        terminalreporter.write_line(f"warning: {UNOPTIMISED}", yellow=True)
