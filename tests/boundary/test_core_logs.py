"""Core log events reach `logging` once enabled, also with a busy event loop and at exit."""

import json
import subprocess
import sys

HEAD = """
import logging, os, sys, threading, time
import zlayer_native as zl
from zlayer_native._native import log_test_event
class Lines(logging.Handler):
    def __init__(self):
        super().__init__()
        self.records = []
        self.some = threading.Event()
    def emit(self, record):
        self.records.append(record)
        self.some.set()
lines = Lines()
"""


def run(body: str, code: int = 0) -> tuple[str, str]:
    done = subprocess.run(
        [sys.executable, "-c", HEAD + body],
        capture_output=True,
        check=False,
        text=True,
        timeout=60,
    )
    assert done.returncode == code, done.stderr
    return done.stdout, done.stderr


def test_nothing_is_logged_unless_enabled() -> None:
    body = """
logging.getLogger().addHandler(lines)
logging.getLogger().setLevel(1)
log_test_event("unheard", 1)
from zlayer_native._bridge import logs
logs.flush()
assert not lines.records
"""
    assert run(body) == ("", "")


def test_events_have_level_name_text_fields_and_time() -> None:
    body = """
logging.getLogger("zlayer_native").addHandler(lines)
logging.getLogger("zlayer_native").setLevel("INFO")
zl.enable_core_logging("info")
before = time.time()
log_test_event("hello", 7)
assert lines.some.wait(20)
(record,) = lines.records
assert record.name == "zlayer_native.core.zlayer_net.test", record.name
assert record.levelno == logging.INFO
assert record.getMessage() == "hello value=7", record.getMessage()
assert abs(record.created - before) < 20
"""
    assert run(body) == ("", "")


def test_the_filter_changes_while_it_runs() -> None:
    body = """
from zlayer_native._bridge import logs
logging.getLogger("zlayer_native").addHandler(lines)
logging.getLogger("zlayer_native").setLevel("INFO")
CASES = {
    "warning": 0,
    "warning,zlayer_net=info": 1,
    "info,zlayer_net::test=off": 1,
    "info": 2,
}
for level, expected in CASES.items():
    zl.enable_core_logging(level)
    log_test_event(level, 1)
    logs.flush()
    assert len(lines.records) == expected, (level, lines.records)
"""
    assert run(body) == ("", "")


def test_a_thread_that_never_awaits_delays_no_line() -> None:
    body = """
import asyncio
logging.getLogger("zlayer_native").addHandler(lines)
logging.getLogger("zlayer_native").setLevel("INFO")
zl.enable_core_logging("info")
async def busy():
    log_test_event("while the loop is busy", 1)
    assert lines.some.wait(20)  # The loop stands still all the time.
asyncio.run(busy())
"""
    assert run(body) == ("", "")


def test_pending_lines_are_written_at_exit() -> None:
    body = """
from zlayer_native.node.daemon import logs
logs.configure("info", "json")
for number in range(100):
    log_test_event("last words", number)
sys.exit(70)
"""
    out, err = run(body, code=70)
    assert out == ""
    found = [json.loads(line) for line in err.splitlines()]
    assert [line["value"] for line in found] == [str(number) for number in range(100)]
    assert {line["logger"] for line in found} == {"zlayer_native.core.zlayer_net.test"}
    assert {line["level"] for line in found} == {"info"}


def test_a_log_flood_is_bounded_and_reports_dropped_lines() -> None:
    """The reader is held up by the lock that it writes under."""
    body = """
from zlayer_native._bridge import logs
logging.getLogger("zlayer_native").addHandler(lines)
logging.getLogger("zlayer_native").setLevel("INFO")
zl.enable_core_logging("info")
with logs._reader._writing:
    for number in range(5000):
        log_test_event("flood", number)
logs.flush()
texts = [record.getMessage() for record in lines.records]
kept = sum(text.startswith("flood") for text in texts)
lost = sum(int(text.rpartition("=")[2]) for text in texts if "were dropped" in text)
assert kept + lost == 5000 and lost >= 800, (kept, lost)
assert logs.lines_dropped() == lost
"""
    assert run(body) == ("", "")


def test_a_forked_child_begins_anew() -> None:
    body = """
from zlayer_native._bridge import logs
logging.getLogger("zlayer_native").addHandler(lines)
logging.getLogger("zlayer_native").setLevel("INFO")
zl.enable_core_logging("info")
import warnings
warnings.filterwarnings("ignore", "This process .* is multi-threaded")
pid = os.fork()
if pid == 0:
    log_test_event("unheard", 1)
    logs.flush()
    assert not lines.records
    zl.enable_core_logging("info")
    log_test_event("heard", 1)
    assert lines.some.wait(20)
    sys.exit(0)
assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
log_test_event("and in the parent", 1)
assert lines.some.wait(20)
"""
    assert run(body) == ("", "")
