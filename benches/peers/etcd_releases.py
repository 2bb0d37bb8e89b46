"""Releases of etcd to compare with: the newest, which `etcd/go.mod` locks, and Debian's."""

import re
import sys
from pathlib import Path

from benches.peers.provenance import ROOT, first_line

#: Where `make etcd` puts the programs.
FOLDER = ROOT / "target" / "etcd"
#: etcd's own client, for `client_stores.py`.
CLIENT = FOLDER / "client"
_MODULES = Path(__file__).with_name("etcd") / "go.mod"


def locked() -> str:
    """Return the version that go.mod names."""
    found = re.search(r"go\.etcd\.io/etcd/server/v3 v(\S+)", _MODULES.read_text())
    assert found is not None
    return found[1]


def releases(folder: Path = FOLDER) -> tuple[dict[str, Path], list[str]]:
    """Return the servers by name, such as `etcd 3.4.23`, newest first, and what is missing."""
    wanted = {"server": f"etcd {locked()}", "debian": "Debian's etcd"}
    found, missing = {}, []
    for program, name in wanted.items():
        if (folder / program).is_file():
            version = first_line(str(folder / program), "--version").rpartition(" ")[2]
            found[f"etcd {version}"] = folder / program
        else:
            missing.append(f"{name} is left out: `make etcd` could not get it")
            print(missing[-1], file=sys.stderr)
    return found, missing
