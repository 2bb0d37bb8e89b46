"""What differs between the two kinds of process that run a server."""

from collections.abc import Callable
from dataclasses import dataclass

from zlayer_native._bridge import logs


@dataclass(frozen=True, kw_only=True)
class Host:
    """The process of a server. The defaults are for a program that embeds the server.

    Attributes:
        is_daemon: whether it is `zlayerd server`. Otherwise messages suggest calls of `Cluster`.
        report_status: shows one line in the service manager.
        set_log_level: changes the log level; raises `ValueError` if the text is no level.
        log_lines_dropped: returns the number of log lines that a full queue has dropped.
    """

    is_daemon: bool = False
    report_status: Callable[[str], None] = lambda _: None
    set_log_level: Callable[[str], None] = logs.set_package_level
    log_lines_dropped: Callable[[], int] = logs.lines_dropped
