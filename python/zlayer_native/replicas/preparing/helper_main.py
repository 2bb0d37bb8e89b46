"""The helper process: reads one step from standard input, and answers in JSON lines."""

import contextlib
import importlib
import json
import os
import resource
import signal
import sys
import threading
from pathlib import Path

from zlayer_native.replicas.preparing.failure import Failure, from_os_error

#: Memory limit while unpacking, because the libraries read all of an archive's headers into memory.
#: It is ample for a million entries.
_UNPACK_MEMORY_BYTES = 1 << 30
#: Added to `oom_score_adj`, as the guard does for replicas (`sys/oom.rs`).
_OOM_MARGIN = 500
#: The module of each step, and how to describe the step in a system error.
_STEPS = {
    "download": ("download", "saving the artifact"),
    "resolve": ("podman", "looking the image up"),
    "pull": ("podman", "pulling the image"),
    "evict": ("podman", "removing images"),
    "unpack": ("unpack", "unpacking the artifact"),
    "build": ("build_command", "running the build"),
    "copy": ("trees", "copying the artifact"),
    "clone": ("trees", "copying the artifact"),
    "collect": ("outputs", "packing the outputs"),
    "restore": ("restoring", "unpacking the checkpoint"),
    "lay_out": ("task_files", "unpacking the needed outputs"),
    "index": ("task_files", "saving the inputs"),
    "measure": ("trees", "measuring the cache"),
    "sweep": ("trees", "cleaning the cache"),
    "install": ("install", "installing the requirements"),
}


def main() -> None:
    """Run the step, then wait to be killed."""
    step, arguments = json.loads(sys.stdin.readline())
    watcher = threading.Thread(target=_end_with_daemon, daemon=True)
    watcher.start()
    os.umask(0o022)
    _raise_oom_score()
    module, activity = _STEPS[step]
    function = getattr(importlib.import_module(f"{__package__}.{module}"), step)
    if step in ("install", "build", "pull"):
        arguments["output"] = lambda text: _send(output=text)
    elif step == "unpack":
        with contextlib.suppress(ValueError):  # A lower limit is set already.
            resource.setrlimit(resource.RLIMIT_DATA, (_UNPACK_MEMORY_BYTES,) * 2)
    try:
        _send(done=function(**arguments))
    except Failure as failure:
        _send(failed=str(failure), blame=failure.blame)
    except OSError as error:
        fault = from_os_error(error, activity)
        _send(failed=str(fault), blame=fault.blame)
    watcher.join()


def _raise_oom_score() -> None:
    """Make the OOM killer choose a build or an installation before the daemon."""
    with contextlib.suppress(OSError):
        file = Path("/proc/self/oom_score_adj")
        file.write_text(str(min(max(int(file.read_text()) + _OOM_MARGIN, 0), 1000)))


def _send(**fields: object) -> None:
    try:
        sys.stdout.write(json.dumps(fields) + "\n")
        sys.stdout.flush()
    except BrokenPipeError:
        os.killpg(0, signal.SIGKILL)


def _end_with_daemon() -> None:
    """Kill this process group, which includes the tools, when the daemon is gone."""
    while os.read(0, 1):
        pass
    os.killpg(0, signal.SIGKILL)
