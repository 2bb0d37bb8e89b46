"""Services whose replicas start and stop only when a test lets them."""

from typing import Any

from tests.harness import Cluster, eventually
from tests.patience import PATIENCE

_PROGRAM = """
cd {folder}
await() {{ while [ -e "$1" ]; do sleep 0.1; done; }}
trap 'await hold-stops; exit 0' TERM
touch "started.$ZLAYER_SERVICE.$ZLAYER_FENCE"
await hold-starts
await "hold-starts.$ZLAYER_SERVICE"
[ ! -e "fail.$ZLAYER_FENCE" ] || exit 7
touch "ready.$ZLAYER_FENCE"
while :; do sleep 0.1; done
"""


class GatedServices:
    """Declares such services on a cluster, and shows their replicas."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._folder = cluster.root / "gates"
        self._folder.mkdir()

    def declare(self, name: str, **keys: Any) -> None:
        service = {
            "exec": ["sh", "-c", _PROGRAM.format(folder=self._folder)],
            "health": {
                "exec": ["sh", "-c", f"test -e {self._folder}/ready.$ZLAYER_FENCE"],
                "every": "200ms",
                "start_within": "10m",
            },
            **keys,
            "stop": {"timeout": "10m"},
            "update": {"healthy_for": "1s", **keys.get("update", {})},
        }
        response = self._cluster.client.put(f"/api/v1/services/{name}", json=service)
        assert response.is_success, response.text

    def set(self, gate: str) -> None:
        """Sets `hold-stops`, `hold-starts`, `hold-starts.SERVICE` or `fail.FENCE`."""
        (self._folder / gate).touch()

    def clear(self, gate: str) -> None:
        (self._folder / gate).unlink()

    def starts(self, name: str) -> int:
        """Returns how many replicas of a service have ever been started."""
        return len(list(self._folder.glob(f"started.{name}.*")))

    def document(self, name: str) -> dict[str, Any]:
        return self._cluster.get(f"/api/v1/services/{name}")

    def wait_for(self, name: str, *replicas: tuple[int, str, str]) -> None:
        """Waits until a service has exactly these replicas, each as version, node and state."""

        def has_them() -> bool:
            found = self.document(name)["replicas"]
            rows = [(item["version"], item["node_name"], item["state"]) for item in found]
            return sorted(rows) == sorted(replicas)

        eventually(has_them, within=PATIENCE, what=lambda: self._cluster.cli("service", "ps", name))

    def wait_done(self, name: str) -> None:
        eventually(
            lambda: self.document(name)["done_in_ms"] == 0,
            within=PATIENCE,
            what=lambda: self._cluster.cli("service", "ps", name),
        )
