"""Figures read from the reports of criterion and pytest-benchmark."""

import json
from pathlib import Path

from benches.leases import PYTHON, RUST, python_ms, rust_ns


def test_the_medians_of_both_reports_are_read(tmp_path: Path) -> None:
    for number, name in enumerate(RUST, start=1):
        folder = tmp_path / "lease_renew" / name / "new"
        folder.mkdir(parents=True)
        estimates = {"mean": {"point_estimate": 99}, "median": {"point_estimate": number * 1.04}}
        (folder / "estimates.json").write_text(json.dumps(estimates))
    assert list(rust_ns(tmp_path).values()) == [1.0, 2.1, 3.1]

    stats = [{"name": test, "stats": {"median": 0.5, "mean": 9}} for test in PYTHON]
    assert python_ms({"benchmarks": stats}) == dict.fromkeys(PYTHON.values(), 500.0)
