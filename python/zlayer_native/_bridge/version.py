"""The version of the core that this process has loaded, and the commit that it was built from."""

from zlayer_native._native import version
from zlayer_native.model.version import COMMIT as COMMIT

#: Such as `0.7.0`.
VERSION: str = version()
#: The version and the commit, as a worker announces them.
BUILD: str = f"{VERSION}+{COMMIT}" if COMMIT else VERSION
