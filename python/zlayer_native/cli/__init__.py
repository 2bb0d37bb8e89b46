"""The `zlayerd` command. Each subcommand ("verb") has a module that is imported on first use.

`server` and `worker` assemble the parts of a daemon.
"""

from __future__ import annotations

import signal
import sys

from zlayer_native.system.processes import collector


def main() -> None:
    """Run the command line of this process and exit."""
    if sys.platform == "win32":
        from zlayer_native.system.windows.console import prepare_output

        prepare_output()
    elif sys.argv[1:2] in (["server"], ["worker"]):
        # A daemon reloads on SIGHUP. Until its handler is installed, the signal must not kill it.
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        from zlayer_native.system.processes import utf8_mode

        utf8_mode.enter()
    # A worker imports little, so it keeps the garbage collector on to save memory.
    if sys.argv[1:2] != ["worker"]:
        collector.throttle_for_startup()
    from zlayer_native.cli.run import run

    try:
        run()
    finally:
        collector.freeze_before_exit()
