"""The proxy for a daemon's downloads. systemd passes none of the shell's variables to a unit."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.node.setup.daemon import variables_in

#: Holds the login variables, which `sudo` may have dropped from the environment.
LOGIN_VARIABLES = Path("/etc/environment")
_NAME = re.compile(r"(https?|all|no)_proxy", re.IGNORECASE)


def proxy_in(env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that configure a proxy; none unless one of them names a proxy."""
    variables = {name: value for name, value in env.items() if value and _NAME.fullmatch(name)}
    return variables if any(name.lower() != "no_proxy" for name in variables) else {}


def shell_proxy() -> dict[str, str]:
    """Return this shell's proxy variables, or else those in /etc/environment."""
    try:
        return proxy_in(os.environ) or proxy_in(variables_in(LOGIN_VARIABLES))
    except ValueError:  # PAM accepts lines that a shell does not.
        return {}


def proxy_text(choice: bool | None, *, is_new: bool) -> str | None:
    """Return the contents of the daemon's proxy file; empty for no proxy, None for no change.

    Args:
        choice: `--proxy` or `--no-proxy`, if one was given.
        is_new: whether this is the first set-up of a daemon that downloads anything.

    Raises:
        ConfigError: there is no proxy to copy, or a value can't be written.
    """
    if choice is False:
        return ""
    variables = shell_proxy()
    # Every user's builds get these variables, so a password is only copied on request.
    has_password = any("@" in value for value in variables.values())
    if choice is None and (not is_new or not variables or has_password):
        return None
    if not variables:
        raise ConfigError(
            f"--proxy: neither this shell nor {LOGIN_VARIABLES} sets https_proxy, http_proxy or"
            " all_proxy; with sudo, add --preserve-env"
        )
    for name, value in variables.items():
        if "'" in value or not value.isprintable():
            raise ConfigError(f"{name} has a quote or a control character: write it as %XX")
    return "".join(f"{name}='{value}'\n" for name, value in sorted(variables.items()))
