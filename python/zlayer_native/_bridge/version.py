"""The version of the package, which is that of the core, and the commit that it was built from."""

import os.path

from zlayer_native._native import version


def _read_commit() -> str:
    # Not pathlib: `zlayerd --version` imports this module and little else.
    path = os.path.join(os.path.dirname(__file__), os.pardir, "_bin", "commit")  # noqa: PTH118, PTH120
    try:
        with open(path, encoding="ascii") as file:  # noqa: PTH123
            return file.read().strip()
    except OSError:
        return ""


#: Such as `0.3.0`.
VERSION: str = version()
#: Such as `a44bb0f0`, with `-dirty` for uncommitted changes; empty if the build did not know it.
COMMIT: str = _read_commit()
#: Both, as a worker announces them.
BUILD: str = f"{VERSION}+{COMMIT}" if COMMIT else VERSION
