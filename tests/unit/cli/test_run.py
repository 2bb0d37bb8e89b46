"""The entry of `zlayerd`."""

import subprocess
import sys

import pytest

#: `zlayerd VERB`, with a verb that only tells what SIGHUP would do.
_PROGRAM = """
import signal
from zlayer_native.cli import main, run
signal.signal(signal.SIGHUP, signal.SIG_DFL)
run._run_verb = lambda: print(signal.getsignal(signal.SIGHUP).name)
main()
"""


@pytest.mark.parametrize(
    ("verb", "told"), [("server", "SIG_IGN"), ("worker", "SIG_IGN"), ("status", "SIG_DFL")]
)
def test_sighup_does_not_kill_a_daemon_that_still_starts(verb: str, told: str) -> None:
    """Before its modules are loaded, which takes the most of a start."""
    done = subprocess.run(
        [sys.executable, "-c", _PROGRAM, verb], capture_output=True, text=True, check=True
    )
    assert done.stdout.strip() == told
