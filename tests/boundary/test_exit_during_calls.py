"""The interpreter exits while a daemon thread runs Python code on behalf of a core class."""

from pathlib import Path

import pytest

from tests.boundary.scripts import run_script

PROGRAM = """
    import sys, threading, time, zlayer_native as zl

    log, table, entered = zl.RaftLog(sys.argv[1]), zl.LeaseTable(), threading.Event()

    def stall(*_):
        entered.set()
        while True:
            time.sleep(0.0001)

    class Stalls:
        __index__ = __fspath__ = __getitem__ = stall

    class SlowExit:
        def __del__(self, sleep=time.sleep):
            sleep(0.1)

    zl.StaleLease.__init__ = stall
    sys.slow_exit = SlowExit()
    threading.Thread(target=lambda: CALL, daemon=True).start()
    entered.wait()
"""


@pytest.mark.parametrize(
    "call",
    [
        "log.append_many(stall() for _ in range(1))",
        "log.append_many([Stalls()])",
        "log.append(Stalls(), b'')",
        "log.backup(Stalls())",
        "table.grant(now_ms=0, window_ms=Stalls())",
        "table.revoke(0)",
    ],
)
def test_the_process_exits_cleanly(tmp_path: Path, call: str) -> None:
    ended = run_script(PROGRAM.replace("CALL", call), tmp_path)
    assert (ended.code, ended.errors) == (0, "")
