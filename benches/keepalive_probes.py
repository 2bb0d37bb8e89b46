"""The kernel's work for TCP keepalive probes, which is in no process's CPU time."""

import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

#: Samples a second on each core. Chosen: no multiple of the kernel's tick, at which probes go out.
_HERTZ = 1999


def probes_in(netstat: str) -> int:
    """Return the probes that one or more copies of `/proc/net/netstat` count."""
    rows = [line.split() for line in netstat.splitlines() if line.startswith("TcpExt:")]
    return sum(int(values[rows[0].index("TCPKeepAlive")]) for values in rows[1::2])


def probes_sent(pid: int) -> int:
    """Return how many probes were sent in the network namespace of a process."""
    return probes_in(Path(f"/proc/{pid}/net/netstat").read_text())


def is_of_a_probe(stack: str) -> bool:
    """Whether a call stack, innermost first, sends a probe or receives what no process has sent.

    The loopback receives a process's packets within its system call.
    """
    _, receives, callers = stack.partition("net_rx_action")
    return "tcp_keepalive_timer" in stack or bool(receives and "__dev_queue_xmit" not in callers)


def probe_us(pids: Sequence[int], seconds: float) -> float | None:
    """Sample the machine with perf; return the CPU time of a probe and its answer at one end.

    Both ends are on this machine, so it is half of the time of both. The namespaces of `pids` must
    have nearly all of the machine's probes.

    Returns:
        Microseconds; None without perf, or if no probe was sent.
    """
    if shutil.which("perf") is None:
        return None
    with tempfile.TemporaryDirectory() as folder:
        data = f"{folder}/perf.data"
        record = ["perf", "record", "-qag", "-e", "cpu-clock", "-F", str(_HERTZ), "-o", data]
        # Read by the sampled command, so that perf's own start and end are left out.
        counters = " ".join(f"/proc/{pid}/net/netstat" for pid in pids)
        script = f"cat {counters} > {folder}/0; sleep {seconds}; cat {counters} > {folder}/1"
        subprocess.run([*record, "--", "sh", "-c", script], check=True)
        before, after = (probes_in(Path(folder, name).read_text()) for name in "01")
        stacks = subprocess.check_output(["perf", "script", "-i", data, "-F", "ip,sym"], text=True)
    samples = sum(map(is_of_a_probe, stacks.split("\n\n")))
    return 1e6 * samples / _HERTZ / (after - before) / 2 if after > before else None
