"""What `zlayerd apply` prints."""

import yaml

from tests.cluster.support.operating import Operator


def test_apply_shows_why_a_job_failed_and_omits_the_update_order_when_unchanged(
    operator: Operator,
) -> None:
    store = {"name": "store", "exec": ["true"], "replicas": 0, "volumes": {"data": {}}}
    script = "seq 30; printf 'no such table'; exit 1"
    files = yaml.safe_dump_all([store, {"name": "up", "kind": "job", "exec": ["sh", "-c", script]}])
    first, again = (operator.refused("apply", "-f", "-", "--wait", input=files) for _ in range(2))
    assert "up.0 | 30 up.0 | no such table" in first
    assert "| 1 " not in first
    assert ("stop_first" in first, "stop_first" in again) == (True, False)
