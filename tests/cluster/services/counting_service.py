"""A service that counts its starts in a volume."""

from pathlib import Path
from typing import Any

from tests.cluster.support.operating import Operator
from tests.harness import eventually
from tests.patience import PATIENCE

#: Counts its starts, and fails beside another replica with the same volume.
COUNTS = "cd $VOLUME_DATA; exec 9>lock; flock -n 9 || exit; echo >>starts; exec sleep 600"
KEYS = {"exec": ["sh", "-c", COUNTS], "volumes": {"data": {}}}


def started(operator: Operator, service: str, times: int, token: str = "") -> dict[str, Any]:
    """Returns a service's volume once it has seen so many starts."""

    def look() -> Any:
        volume = operator.call("GET", f"volumes/{service}.0.data", token).json()
        starts = volume.get("path") and Path(volume["path"], "starts")
        return starts and starts.exists() and starts.read_text() == "\n" * times and volume

    return eventually(look, within=PATIENCE, what=f"start {times} of {service}")
