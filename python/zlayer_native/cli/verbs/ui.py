"""`zlayerd ui`: open the dashboard in a browser, signed in."""

from __future__ import annotations

import os
import sys
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.client.admin.sign_in import dashboard_link
from zlayer_native.client.http.connection import Remote

app = options.new_app()

#: On Linux, without one of these there is only a text browser, which can't show the page.
_DESKTOP_VARIABLES = ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")


@app.command("ui")
def ui(
    remote: Remote,
    no_open: Annotated[
        bool, typer.Option("--no-open", help="Only print the link; do not start a browser.")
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
    if not no_open and not _open(link):
        print("no browser was started: open the link within five minutes", file=sys.stderr)


def _open(link: str) -> bool:
    import webbrowser

    sys.stdout.flush()
    has_desktop = sys.platform != "linux" or any(map(os.environ.get, _DESKTOP_VARIABLES))
    return has_desktop and webbrowser.open(link)
