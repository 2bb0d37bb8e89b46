"""Turns on forwarding for the host's links, and tells our changes from those of other programs.

The kernel forwards a reply to the hub only if the link on which it arrives has forwarding on. Any
value but 0 turns it on, and we write 2. Docker, libvirt and administrators write 1, to one link or
through `ip_forward` to all, and thereby take the link over.
"""

import contextlib
import fcntl
import socket
from typing import NamedTuple

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.network import forwarding_watcher, kernel
from zlayer_native.replicas.network.forwarding_watcher import OFF, ON, ON_FOR_US, read_setting
from zlayer_native.replicas.network.places import PREFIX, Places
from zlayer_native.replicas.network.support import find_program, run
from zlayer_native.system.files.state_files import read_state
from zlayer_native.system.log import get_logger
from zlayer_native.system.processes.interpreter import find_interpreter

#: No link has this name. A record with it lists links that are marked as ours already.
_MARKED = "/marked"
#: A shell script that starts its arguments as a program, and does not wait for it.
_IN_BACKGROUND = 'cd /; "$@" >/dev/null 2>&1 &'

_log = get_logger(__name__)


class HostLinks(NamedTuple):
    """The host's links that are not ours, by index.

    Attributes:
        present: all of them.
        borrowed: those that would not forward without us.
    """

    present: list[int]
    borrowed: list[int]


class Forwarding:
    """One daemon's use of the host's forwarding settings."""

    def __init__(self, places: Places) -> None:
        self._link = places.name
        #: The links that an earlier release has borrowed since the boot. 0.4.0 wrote 1 to them.
        self._record = places.folder / "forwarding.json"
        #: The watcher holds a lock on this file for as long as it runs.
        self._watcher_lock = places.folder / "forwarding.lock"
        self._has_warned = False

    def survey(self) -> HostLinks:
        """Return the host's links as they are now."""
        self._adopt_record()
        links = _other_links()
        borrowed = [index for index, name in links if read_setting(name) in (OFF, ON_FOR_US)]
        return HostLinks([index for index, _ in links], borrowed)

    def turn_on(self, links: HostLinks) -> None:
        """Turn forwarding on for our link and the borrowed ones."""
        _replace(self._link, OFF, ON)
        for index, name in _other_links():
            if index in links.borrowed:
                _replace(name, OFF, ON_FOR_US)

    def restore(self) -> None:
        """Turn forwarding off for the borrowed links, unless another daemon still needs them."""
        self._adopt_record()
        if not any(name.startswith(PREFIX) for name in kernel.links() - {self._link}):
            for _, name in _other_links():
                _replace(name, ON_FOR_US, OFF)

    def keep_watcher(self) -> None:
        """Start `forwarding_watcher` unless it runs. It outlives this process."""
        try:
            with self._watcher_lock.open("wb") as lock, contextlib.suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                program = [find_interpreter(), "-I", "-S", forwarding_watcher.__file__]
                command = [*program, find_program("nft") or "nft", self._link]
                # The daemon's environment may have credentials.
                run("sh", "-c", _IN_BACKGROUND, "sh", *command, pass_fds=[lock.fileno()], env={})
        except (OSError, ZLayerError) as error:
            if not self._has_warned:
                _log.warning("only this daemon follows the forwarding settings", why=str(error))
            self._has_warned = True

    def _adopt_record(self) -> None:
        """Mark the recorded links as ours, and delete the record."""
        recorded: list[str] = read_state(self._record, list[str]) or []
        if _MARKED not in recorded and read_setting("all") == OFF:
            for name in recorded:
                _replace(name, ON, ON_FOR_US)
        self._record.unlink(missing_ok=True)


def _other_links() -> list[tuple[int, str]]:
    links = sorted(socket.if_nameindex())
    return [(index, name) for index, name in links if name != "lo" and not name.startswith(PREFIX)]


def _replace(link: str, old: str, new: str) -> None:
    if read_setting(link) == old:
        with contextlib.suppress(FileNotFoundError):
            kernel.sysctl(f"ipv4/conf/{link}/forwarding").write_text(new)
