"""The signals of Linux, where replicas run. The caller's own system may have other numbers."""

import signal

_IN_ORDER = (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP"
    " TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
)
#: Signal numbers by name. If a signal has several names, the usual one comes first.
OF_LINUX = {f"SIG{name}": number for number, name in enumerate(_IN_ORDER.split(), 1)}
OF_LINUX |= {"SIGIOT": 6, "SIGCLD": 17, "SIGPOLL": 29, "SIGRTMAX": 64}
# musl keeps one more signal for itself than glibc does.
OF_LINUX["SIGRTMIN"] = int(getattr(signal, "SIGRTMIN", 34))


def name_of(number: int) -> str | None:
    """Return the name of a signal; None if it has none."""
    return next((name for name, value in OF_LINUX.items() if value == number), None)
