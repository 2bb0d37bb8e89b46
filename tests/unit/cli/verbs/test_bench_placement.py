"""`zlayerd bench placement`."""

import json

import pytest
import yaml

from tests.unit.cli.running import Zlayerd


def test_a_small_fleet_is_measured(zlayerd: Zlayerd) -> None:
    args = ("bench", "placement", "--nodes", 40, "--repeats", 1)
    report = json.loads(zlayerd(*args, "--json").out)
    assert report["nodes"] == 40
    assert report["classes"] == 20
    shapes = report["shapes"]
    assert shapes.keys() == {"1x100000", "1000x100", "100000x1"}
    assert shapes["1x100000"]["placed"] == 40 * 320  # 32 cores of 0.1 each
    assert all(shape["ms"] > 0 for shape in shapes.values())
    assert report["replicas_moved"] <= report["replicas_lost_at_once"]
    told = zlayerd(*args).out
    assert "services x replicas: 1 x 100000" in told
    assert "12800 placed" in told


def test_a_report_has_the_common_formats(zlayerd: Zlayerd) -> None:
    report = {"nodes": 40, "shapes": {"1x1": {"ms": 0.5}}}
    zlayerd.monkeypatch.setattr("zlayer_native.cli.verbs.bench.run_load", lambda _: report)
    assert json.loads(zlayerd("bench", "placement", "-o", "json").out) == report
    assert zlayerd("bench", "placement", "-o", "name").out == "nodes\nshapes\n"
    zlayerd.monkeypatch.setenv("ZLAYER_OUTPUT", "yaml")
    assert yaml.safe_load(zlayerd("bench", "placement").out) == report
    (line,) = zlayerd("bench", "placement", "--json").out.splitlines()
    assert json.loads(line) == report


@pytest.mark.parametrize("is_optimised", [False, True])
def test_an_unoptimised_core_gets_a_warning(zlayerd: Zlayerd, is_optimised: bool) -> None:
    zlayerd.monkeypatch.setattr("zlayer_native._bridge.build.is_optimised", lambda: is_optimised)
    zlayerd.monkeypatch.setattr("zlayer_native.cli.verbs.bench.run_load", lambda _: {"nodes": 40})
    done = zlayerd("bench", "placement", "--json")
    assert json.loads(done.out) == {"nodes": 40}
    assert done.err.startswith("warning: the core is an unoptimised") is not is_optimised
