"""What tests need from the machine: it is there, or the test fails and says what is missing."""

import shutil

import pytest


def require(*, by: str = "system-packages", **commands: str) -> None:
    """Fails the test unless all commands are installed.

    Args:
        by: the target of `make` that installs them.
        commands: the Debian package of each command.
    """
    missing = {name: package for name, package in commands.items() if shutil.which(name) is None}
    if missing:
        wanted = ", ".join(f"{name} (package {package})" for name, package in missing.items())
        pytest.fail(f"not installed: {wanted}; `make {by}` installs it", pytrace=False)
