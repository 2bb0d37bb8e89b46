"""The garbage collector rests during a start, and works afterwards."""

import subprocess
import sys

_PROGRAM = """
import gc, weakref
from zlayer_native.system.processes import collector

class Circle:
    def __init__(self):
        self.own = self

def is_collected_within(objects):
    garbage = weakref.ref(Circle())
    kept = [[] for _ in range(objects)]
    return garbage() is None

collector.throttle_for_startup()
print(is_collected_within(20_000), is_collected_within(250_000))
collector.restore_after_startup()
print(is_collected_within(20_000))
"""


def test_garbage_is_collected_rarely_during_a_start_and_as_usual_afterwards() -> None:
    said = subprocess.check_output([sys.executable, "-c", _PROGRAM], text=True)
    assert said.split() == ["False", "True", "True"]
