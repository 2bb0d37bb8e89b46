"""The program of `cp` for a task that has ended: it packs files with the rights of the task.

Its argument is JSON: the descriptor of an open folder, a name without links in that, the task's
account, and the patterns to exclude.
"""

import json
import os
import sys
from pathlib import Path


def _main(descriptor: int, name: str, ids: dict[str, list[int] | int], exclude: list[str]) -> int:
    sys.path.insert(0, str(Path(__file__).parents[3]))
    from zlayer_native.system.archives import listing, packing
    from zlayer_native.system.files.folders import Folder
    from zlayer_native.system.processes.lazy_imports import load_lazy_standard_modules

    with Folder("/") as root:
        os.dup2(descriptor, root.fd)
        if ids and os.geteuid() == 0:
            load_lazy_standard_modules()  # The account may be unable to read them.
            os.setgroups(ids["groups"])  # type: ignore[arg-type]
            os.setgid(ids["gid"])  # type: ignore[arg-type]
            os.setuid(ids["uid"])  # type: ignore[arg-type]
        return packing.write_copy(root, name, listing.Excludes(exclude))


if __name__ == "__main__":
    sys.exit(_main(*json.loads(sys.argv[1])))
