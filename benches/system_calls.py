"""Server CPU for a heartbeat beside a bare echo by epoll and by io_uring, as one JSON object.

The echo is the least that any server over TCP can take. Needs a C compiler and liburing-dev.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.own_bench import zlayerd_bench  # noqa: E402 - after the path is set

SOURCE = ROOT / "benches" / "peers" / "echo.c"
#: The same load as the echo has.
LOAD = ("--phase", "in-turn", "--workers", 1000, "--in-flight", 64, "--seconds", 3)


def main() -> None:
    """Run each of the three once."""
    with tempfile.TemporaryDirectory() as folder:
        echo = Path(folder) / "echo"
        if subprocess.call(["cc", "-O2", "-Wall", "-o", echo, SOURCE, "-luring"]):
            raise SystemExit("the echo can't be built: apt-get install liburing-dev")
        took = {way: float(subprocess.check_output([echo, way])) for way in ("epoll", "io_uring")}
    ours = zlayerd_bench("heartbeats", *LOAD)
    took["zlayer"] = round(1e6 / ours["heartbeats_per_cpu_second"], 2)
    print(json.dumps({"cpu_us": took}))


if __name__ == "__main__":
    main()
