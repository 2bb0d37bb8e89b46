"""The `zlayerd` command. Each subcommand ("verb") has a module that is imported on first use.

`server` and `worker` assemble the parts of a daemon.
"""

import signal
import sys

from zlayer_native.system.processes import collector
lazy from zlayer_native.cli import run
lazy from zlayer_native.system.processes import utf8_mode
lazy from zlayer_native.system.windows.console import prepare_output


def main() -> None:
    """Run the command line of this process and exit."""
    if sys.platform == "win32":
        prepare_output()
    elif sys.argv[1:2] in (["server"], ["worker"]):
        # A daemon reloads on SIGHUP. Until its handler is installed, the signal must not kill it.
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        utf8_mode.enter()
    # A worker imports little, so it keeps the garbage collector on to save memory.
    if sys.argv[1:2] != ["worker"]:
        collector.throttle_for_startup()
    try:
        run.run()
    finally:
        collector.freeze_before_exit()
