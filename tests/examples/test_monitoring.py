"""docs/monitoring/ uses what `/metrics` serves, and each alert has a section in the guide."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.harness import Cluster
from tests.requirements import require

pytestmark = pytest.mark.cluster

MONITORING = Path(__file__).parents[2] / "docs" / "monitoring"
RULES = MONITORING / "alerts.yml"
GUIDE = (MONITORING.parent / "guides" / "monitoring.md").read_text()
ALERTS: list[dict[str, Any]] = yaml.safe_load(RULES.read_text())["groups"][0]["rules"]
PANELS: list[dict[str, Any]] = json.loads((MONITORING / "dashboard.json").read_text())["panels"]

#: Served where there is https, and where there are workers.
NOT_HERE = {"zlayer_certificate_http_expires_seconds", "zlayer_certificate_node_expires_seconds"}


def served(text: str) -> set[str]:
    """Names of the series that `/metrics` has, or will have once there is something to count."""
    names = set(re.findall(r"^# TYPE (\S+)", text, re.MULTILINE))
    # A series for a reason begins with the first one that is refused for it.
    by_reason = {name.replace("_total", "_by_reason_total") for name in names}
    return names | by_reason | {f"{name}_bucket" for name in names if name.endswith("_seconds")}


def test_every_metric_that_is_used_is_served(running: Cluster) -> None:
    names = served(running.client.get("/metrics").text)
    queries = [alert["expr"] for alert in ALERTS]
    queries += [target["expr"] for panel in PANELS for target in panel.get("targets", ())]
    used = {name for query in queries for name in re.findall(r"\b(?:zlayer|process)_\w+", query)}
    assert len(used) > 30  # The pattern finds them.
    assert used - names - NOT_HERE == {"zlayer_certificate_"}  # The beginning of a pattern.
    told = set(re.findall(r"`((?:zlayer|process)_\w+)`", GUIDE))
    assert told - names == set()


def test_each_alert_has_a_section_that_says_what_to_do() -> None:
    sections = re.findall(r"^### (\w+)$", GUIDE, re.MULTILINE)
    assert sorted(sections) == sorted(alert["alert"] for alert in ALERTS)
    for alert in ALERTS:
        anchor = f"docs/guides/monitoring.md#{alert['alert'].lower()}"
        assert alert["annotations"]["runbook"] == anchor
        assert alert["labels"]["severity"] in ("page", "ticket")


def test_the_panels_that_the_guide_names_are_there() -> None:
    titles = {panel["title"] for panel in PANELS}
    named = re.findall(r"panels? (\"[^.]+?\")(?= \w+ )", GUIDE)
    names = [name for part in named for name in re.findall(r'"([^"]+)"', part)]
    assert len(names) >= 3
    assert set(names) <= titles


def test_the_alert_rules_pass_promtools_checks_and_tests() -> None:
    require(promtool="prometheus")
    for verb, file in (("check", RULES), ("test", Path(__file__).with_name("alerts_test.yml"))):
        done = subprocess.run(
            ["promtool", verb, "rules", str(file)], capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr


def test_prometheus_can_read_the_metrics(running: Cluster) -> None:
    require(promtool="prometheus")
    text = running.client.get("/metrics").text
    done = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
