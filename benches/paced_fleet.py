"""A server with a fleet of paced workers, run by `paced.py` with the Python of any installation.

Prints the server's process id once all workers are connected. When standard input ends, the
workers leave, and it prints what they saw as JSON.
"""

import contextlib
import importlib
import json
import sys
import threading
import time
from pathlib import Path
from typing import Any

from zlayer_native import _native
from zlayer_native._bridge.load import run_load

#: Seconds after which the fleet ends in any case.
_LIFE_SECS = 3600
#: Only a core with debug assertions has this text. Earlier releases can't be asked.
_DEBUG_TEXT = b"unsafe precondition(s) violated: slice::from_raw_parts"


def local_cluster() -> Any:
    """Return a cluster of one server. Earlier releases have its class in other packages."""
    for package in ("node.temporary", "bench", "cli"):
        with contextlib.suppress(ModuleNotFoundError):
            module = importlib.import_module(f"zlayer_native.{package}.local_cluster")
            return module.LocalCluster({"log.level": "warning"})
    raise SystemExit(f"the installation of {sys.executable} has no LocalCluster")


def main() -> None:
    """Run as many workers as the first argument says."""
    if _DEBUG_TEXT in Path(_native.__file__).read_bytes():
        raise SystemExit(f"{_native.__file__} is not optimised: install a release build")
    workers, report = int(sys.argv[1]), dict[str, Any]()
    with local_cluster() as cluster:
        end = cluster.folder / "fleet-ends"
        options = {
            "kind": "enroll_and_run",
            "server": cluster.addresses.workers,
            "cluster_id": cluster.addresses.cluster_id,
            "ca_pem": (cluster.data_dir / "cluster" / "ca.pem").read_text(),
            "token": cluster.new_token(workers),
            "workers": workers,
            "phase": "paced",
            "seconds": _LIFE_SECS,
            "until_file": str(end),
            "server_pid": cluster.server.pid,
            "timeout_seconds": max(120.0, workers / 20),
        }
        fleet = threading.Thread(target=lambda: report.update(run_load(options)), daemon=True)
        fleet.start()
        while cluster.get("/api/v1/status")["workers"]["connected"] < workers:
            if not fleet.is_alive():
                raise SystemExit("the workers did not connect")
            time.sleep(1)
        print(cluster.server.pid, flush=True)
        sys.stdin.read()
        end.touch()
        fleet.join()
    if not report:
        raise SystemExit("the workers have failed")
    print(json.dumps(report))


if __name__ == "__main__":
    main()
