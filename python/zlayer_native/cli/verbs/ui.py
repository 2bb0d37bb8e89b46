"""`zlayerd ui`: open the dashboard in a browser, signed in."""

import contextlib
import os
import sys
from pathlib import Path
from typing import Annotated
lazy import webbrowser

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.client.admin.sign_in import dashboard_link
from zlayer_native.client.http.connection import Remote

app = options.new_app()

#: On Linux, without one of these there is only a text browser, which can't show the page.
_DESKTOP_VARIABLES = ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")
_PROCESSES = Path("/proc")
#: The first id of ordinary accounts, and the later ids of systemd's dynamic users and of `nobody`.
_FIRST_UID, _SYSTEM_UIDS = 1000, range(61184, 65536)


@app.command("ui")
def ui(
    remote: Remote,
    no_open: Annotated[
        bool, typer.Option("--no-open", help="Only print the link; do not start a browser.")
    ] = False,
    always_open: Annotated[
        bool,
        typer.Option("--open", help="Start a browser even if other users could see the link."),
    ] = False,
    read_only: Annotated[
        bool, typer.Option("--read-only", help="Sign in without the right to change anything.")
    ] = False,
    ttl: Annotated[
        str, options.duration("How long the browser stays signed in; at most 30d.")
    ] = "12h",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Open the dashboard in a browser, and print a link that signs you in.

    The link works once, within five minutes. The browser gets the rights of your token, up to the
    scope operate, and loses them when the token is revoked or expires.

    Example:
        zlayerd ui --no-open --read-only --ttl 7d
    """
    ttl_secs = options.seconds(ttl, "--ttl")
    with remote.connect() as api:
        sign_in = dashboard_link(api, ttl_secs, read_only=read_only)
    link = sign_in["url"]
    output.outcome(output_format, sign_in, link, link)
    if no_open:
        return
    if not always_open and _has_other_users():
        output.note(
            "no browser was started, because other users of this machine could read the link on"
            " its command line: open the link within five minutes, or pass --open"
        )
    elif not _open(link):
        print("no browser was started: open the link within five minutes", file=sys.stderr)


def _has_other_users() -> bool:
    """Whether Linux shows a process of another person or project, and not just of daemons."""
    if sys.platform != "linux":
        return False
    owners = set()
    for process in _PROCESSES.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has ended.
            owners.add(process.stat().st_uid)
    return any(
        uid >= _FIRST_UID and uid not in _SYSTEM_UIDS and uid != os.getuid() for uid in owners
    )


def _open(link: str) -> bool:
    sys.stdout.flush()
    has_desktop = sys.platform != "linux" or any(map(os.environ.get, _DESKTOP_VARIABLES))
    return has_desktop and webbrowser.open(link)
