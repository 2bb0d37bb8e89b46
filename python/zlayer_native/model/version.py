"""The version of the package, and the commit that it was built from."""

import os.path

from zlayer_native.model.generated.constants import VERSION as VERSION


def _read_commit() -> str:
    # Not pathlib: `zlayerd --version` imports this module and little else.
    path = os.path.join(os.path.dirname(__file__), os.pardir, "_bin", "commit")  # noqa: PTH118, PTH120
    try:
        with open(path, encoding="ascii") as file:  # noqa: PTH123
            return file.read().strip()
    except OSError:
        return ""


#: Such as `a44bb0f0`, with `-dirty` for uncommitted changes; empty if the build did not know it.
COMMIT: str = _read_commit()
