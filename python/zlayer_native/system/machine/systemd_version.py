"""The version of this machine's systemd, and the features that depend on it."""

import re
import subprocess

#: First version with `LoadCredential=`.
CREDENTIALS_SINCE = 247
#: First version with `DelegateSubgroup=`.
SUBGROUPS_SINCE = 254
#: Seconds to wait for `systemctl --version`, which contacts no daemon.
_TIMEOUT_SECS = 10.0


def installed_version() -> int | None:
    """Return the version of this machine's systemd; None if it is missing or unknown."""
    try:
        result = subprocess.run(
            ["systemctl", "--version"],  # noqa: S607 - the one that the operator would run
            capture_output=True,
            timeout=_TIMEOUT_SECS,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    match = re.match(rb"systemd (\d{1,6})", result.stdout)
    return int(match[1]) if match else None


def credentials_warning(user: str) -> str:
    """Return the warning for a unit with a token that runs as `user`; empty if none is due."""
    version = installed_version()
    if version is None or version >= CREDENTIALS_SINCE:
        return ""
    return (
        f"warning: this machine has systemd {version}, and a unit with a token needs"
        f" {CREDENTIALS_SINCE} (LoadCredential=): in ExecStart=, replace"
        f" ${{CREDENTIALS_DIRECTORY}}/token with the path of a token file that {user} can read"
    )
