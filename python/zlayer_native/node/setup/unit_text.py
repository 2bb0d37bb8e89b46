"""Text of a systemd unit for a daemon of this installation."""

import itertools
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.replicas.settings import STORE_AT_STOP_SECS
from zlayer_native.system.machine.fstab import is_automounted, late_mount_units
from zlayer_native.system.machine.systemd_version import CREDENTIALS_SINCE
from zlayer_native.system.processes import exits

#: Folder that `StateDirectory=` is relative to.
_STATE = Path("/var/lib")
#: Folders whose contents `PrivateTmp=` hides.
_TEMPORARY = ("/tmp/", "/var/tmp/")  # noqa: S108 - compared with, not written to
#: Seconds for replicas to stop (a service's default `stop.timeout`), and for leaving the cluster.
_REPLICAS_SECS, _GOODBYE_SECS = 60, 30
#: Characters that need no escaping in any setting of a unit.
_PLAIN = re.compile(r"[\w./@:+,=~-]+")
#: An account's name or number. Names from a directory service may contain `\` or a space.
_USER = re.compile(r"[\w.@+-]+(?:[ \\][\w.@+-]+)*\$?")
#: Control characters, and bytes of a path that are not UTF-8.
_UNPRINTABLE = re.compile(r"[\x00-\x1f\x7f\udc80-\udcff]")
#: Characters that must be escaped in a command line.
_ESCAPES = (("\\", r"\\"), ('"', r"\""), ("\n", r"\n"), ("%", "%%"), ("$", "$$"))

_HEAD = """\
[Unit]
Description=zlayerd {role}
Wants=network-online.target
After=network-online.target nss-lookup.target nss-user-lookup.target{after}
{mounts}
# It is started again for as long as it takes.
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart={command}
ExecReload=/bin/kill -HUP $MAINPID
User={user}
{settings}
Restart=always
RestartSec=2
# Wrong usage, and a machine that the cluster does not admit: another start would not help.
RestartPreventExitStatus={prevent}
WatchdogSec=60
# When memory runs out, the kernel kills other processes first. Replicas do not inherit this.
OOMScoreAdjust=-900
"""

_WITH_REPLICAS = """
# Replicas belong to the guard, which outlives the daemon; systemd signals the daemon alone. A stop
# (SIGTERM) has the cluster move the replicas, and ends what is left. A restart (SIGUSR2) leaves
# them running for the next daemon.
KillMode=process
KillSignal=SIGTERM
RestartKillSignal=SIGUSR2
# For services.stop_timeout, then a minute for replicas to end, then the goodbye. The daemon asks
# for more while a replica is within a longer stop.timeout.
TimeoutStopSec={stop_secs}
# Without DelegateSubgroup= on purpose: once the limits of a replica are in force below this unit,
# systemd can't start the daemon again beside it. The unit that --guard prints is for them.
"""

_LOW_PORTS = """
# For the configured port below 1024. Replicas inherit this, unless the guard has a unit of its own.
AmbientCapabilities=CAP_NET_BIND_SERVICE
"""

#: Settings for the unit that the guard runs in: the daemon's, or its own.
_REPLICA_SETTINGS = """\
# The guard keeps each replica in a control group of its own, below this unit's. One that runs out
# of memory does not end the others, and the number of their processes is not limited here.
Delegate=yes
OOMPolicy=continue
TasksMax=infinity
# For databases and data loaders, and for the pinned memory of GPUs and RDMA.
LimitNOFILE=65536:524288
LimitMEMLOCK=infinity

# Replicas are programs of any kind, and inherit what is set here. So these are left out on purpose:
# NoNewPrivileges= and whatever implies it (sudo and ping would fail), PrivateTmp= (systemd removes
# the folder at a restart, under running replicas), PrivateDevices= (there would be no GPU),
# ProtectSystem= and ProtectHome= (their data may be anywhere). What holds a replica is its user.
"""

_SAME_USER = """\
# That is this unit's user, so they can read the daemon's keys. To give them an account of their
# own, set services.user, and print this unit again.
"""
_OWN_USER = "# That is {user} (services.user), unless their service names another.\n"

_GUARD = """\
[Unit]
Description=Replicas of {daemon}
# The daemon starts it, unless it runs, and ends it at a stop. It goes on when the daemon restarts.
Before={daemon}
After=network.target nss-user-lookup.target {file_systems}
{mounts}

[Service]
# In the background once it listens.
Type=forking
ExecStart={command}
User={user}
{settings}
# When memory runs out, the kernel kills other processes first. Replicas do not inherit this.
OOMScoreAdjust=-900

# The kernel enforces limits below a control group that has no process itself, so the guard is in
# one beside the replicas'. systemd before 254 ignores this, and no limit is enforced.
DelegateSubgroup=zlayer-guard
"""

_WITHOUT_REPLICAS = """
KillMode=mixed
TimeoutStopSec={stop_secs}
LimitNOFILE=65536

UMask=0077
NoNewPrivileges=yes
# For ports below 1024.
AmbientCapabilities=CAP_NET_BIND_SERVICE
CapabilityBoundingSet=CAP_NET_BIND_SERVICE
ProtectSystem=strict
ProtectHome=read-only
ProtectProc=invisible
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
PrivateDevices=yes
{temporary}
LockPersonality=yes
RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
"""

_TAIL = """
[Install]
{late_mounts}WantedBy={wanted_by}
"""

#: Replicas need their folders from their start until they have saved their work at a shutdown.
_FILE_SYSTEMS = "remote-fs.target autofs.service"
_LATE_MOUNTS = "# It also starts if its disk is mounted after the boot has given up.\nWantedBy={}\n"

#: Names that the daemons' units are installed under.
UNIT_NAMES = {"server": "zlayerd.service", "worker": "zlayerd-worker.service"}
GUARD_NAMES = {"server": "zlayerd-guard.service", "worker": "zlayerd-worker-guard.service"}


@dataclass(frozen=True, kw_only=True)
class Unit:
    """What a unit runs, and as whom.

    Attributes:
        role: `server` or `worker`.
        command: the daemon's program and arguments.
        user: name of the user that it runs as.
        replica_user: `services.user`, if that is set.
        folders: absolute paths of the folders that it writes to.
        backup_folder: absolute path of the folder of its backups. It also starts without that.
        stop_secs: seconds that a stop gives the cluster to move replicas; None for a daemon that
            runs none.
        token: the option for a token file, and that file, which systemd reads as root; None without
            a token.
        has_low_port: whether it listens on a port below 1024.
        profile: name of its AppArmor profile, if it needs one.
        variable_lines: lines that set its variables, from the unit that this one replaces.
        identity: a folder with its keys, which exists once its disk is mounted.

    Raises:
        ConfigError: the user is not a user's name, or a folder is relative.
    """

    role: str
    command: Sequence[str]
    user: str
    folders: Sequence[Path]
    backup_folder: Path | None = None
    replica_user: str | None = None
    stop_secs: int | None = None
    token: tuple[str, Path] | None = None
    has_low_port: bool = False
    profile: str | None = None
    variable_lines: Sequence[str] = ()
    identity: Path | None = None

    def __post_init__(self) -> None:
        if not _USER.fullmatch(self.user):
            raise ConfigError(
                f"--user {self.user!r}: not a valid user name; use letters, digits and ._-@"
            )
        for folder in self._written_folders():
            if not folder.is_absolute():
                raise ConfigError(
                    f"{str(folder)!r}: systemd starts the daemon in /, so configure an absolute"
                    " path"
                )

    def text(self) -> str:
        """Return the unit file.

        Raises:
            ConfigError: a path has characters that are special in a unit.
        """
        needs_file_systems = self.stop_secs is not None or self.backup_folder is not None
        after = f" {_FILE_SYSTEMS}" if needs_file_systems else ""
        if self.role == "worker":  # At a shutdown, it needs this machine's server to leave.
            after += f" {UNIT_NAMES['server']}"
        head = _HEAD.format(
            after=after,
            mounts=self._mounts(),
            role=self.role,
            command=" ".join(self._command()),
            user=self.user,
            settings="\n".join(
                [
                    *self._folders(),
                    *self._backups(),
                    *self._token(),
                    *self._profile(),
                    *self.variable_lines,
                ]
            ),
            prevent=f"{exits.USAGE} {exits.NOT_ALLOWED}",
        )
        if self.stop_secs is None:
            body = _WITHOUT_REPLICAS.format(
                stop_secs=_GOODBYE_SECS, temporary=self._private_tmp_setting()
            )
        else:
            secs = self.stop_secs + _REPLICAS_SECS + STORE_AT_STOP_SECS + _GOODBYE_SECS
            body = _WITH_REPLICAS.format(stop_secs=secs) + self._replica_settings()
            body += _LOW_PORTS if self.has_low_port and self.user not in ("root", "0") else ""
        late_mounts = late_mount_units(self._required_folders())
        late = _LATE_MOUNTS.format(" ".join(late_mounts)) if late_mounts else ""
        return head + body + _TAIL.format(late_mounts=late, wanted_by="multi-user.target")

    def guard_text(self, command: Sequence[str]) -> str:
        """Return the text of a separate unit for the guard of this daemon's replicas.

        Args:
            command: the guard's program and arguments.

        Raises:
            ConfigError: a path has characters that are special in a unit.
        """
        daemon = UNIT_NAMES[self.role]
        head = _GUARD.format(
            daemon=daemon,
            file_systems=_FILE_SYSTEMS,
            mounts=self._mounts(),
            command=" ".join(map(_quoted, command)),
            user=self.user,
            settings="\n".join([*self._folders(), *self._profile(), *self._wait_for_disk()]),
        )
        return head + self._replica_settings() + _TAIL.format(late_mounts="", wanted_by=daemon)

    def _wait_for_disk(self) -> Iterator[str]:
        if self.identity is not None:
            script = 'until test -e "$0"; do sleep 1; done'
            words = ("/bin/sh", "-c", script, str(self.identity))
            yield "# A disk that is mounted later would hide the guard from the daemon."
            yield "ExecStartPre=" + " ".join(map(_quoted, words))

    def _mounts(self) -> str:
        return "RequiresMountsFor=" + " ".join(map(str, self._required_folders()))

    def _required_folders(self) -> list[Path]:
        """Return the folders of the data, program and configuration, and where their links lead.

        Automounted folders are left out: systemd never retries a start that failed for a required
        mount. Without the dependency it does retry, and each attempt triggers the automount again.
        """
        files = [word for before, word in itertools.pairwise(self.command) if before == "--config"]
        paths = [*self.folders, *(Path(file).parent for file in (self.command[0], *files))]
        variants = [
            variant
            for path in paths
            for variant in (os.path.normpath(path), os.path.realpath(path))
        ]
        variants.append(str(Path(os.path.realpath(self.command[0])).parent))
        folders = map(Path, filter(_PLAIN.fullmatch, dict.fromkeys(variants)))
        return [folder for folder in folders if not is_automounted(folder)]

    def _replica_settings(self) -> str:
        is_same = self.replica_user in (None, self.user)
        return _REPLICA_SETTINGS + (
            _SAME_USER if is_same else _OWN_USER.format(user=self.replica_user)
        )

    def _command(self) -> Iterator[str]:
        yield from map(_quoted, self.command)
        if self.token is not None:
            yield self.token[0]
            yield "${CREDENTIALS_DIRECTORY}/token"

    def _folders(self) -> Iterator[str]:
        """Yield the settings for the daemon's folders; systemd creates those below /var/lib."""
        state_folders = [path for path in self.folders if _can_be_state_directory(path)]
        if state_folders:
            yield "StateDirectory=" + " ".join(
                _plain(path.relative_to(_STATE)) for path in state_folders
            )
            # systemd resets the mode at each start, and replicas of other users must traverse the
            # folder.
            has_users = self.role == "worker" or self.replica_user is not None
            has_users = has_users and self.user == "root" and self.stop_secs is not None
            yield f"StateDirectoryMode={'0711' if has_users else '0700'}"
        for path in self.folders:
            if path in state_folders:
                continue
            yield f"# Make it first: install -d -m 0700 -o {self.user} {_plain(path)}"
            if self.stop_secs is None:
                yield f"ReadWritePaths={_plain(path)}"

    def _written_folders(self) -> list[Path]:
        return [*self.folders, *filter(None, [self.backup_folder])]

    def _backups(self) -> Iterator[str]:
        if self.backup_folder is not None:
            path = _plain(self.backup_folder)
            yield f"# For backups. Make it first: install -d -m 0700 -o {self.user} {path}"
            if self.stop_secs is None:
                yield f"ReadWritePaths=-{path}"

    def _profile(self) -> Iterator[str]:
        if self.profile is not None:
            yield "# It allows the user namespaces that images and sandboxes need without root."
            yield f"AppArmorProfile=-{self.profile}"

    def _private_tmp_setting(self) -> str:
        """Return `PrivateTmp=yes`, unless that would hide a path that the daemon needs."""
        paths = [
            *(word.rpartition("=")[2] for word in self.command),
            *map(str, self._written_folders()),
        ]
        if not any(path.startswith(_TEMPORARY) for path in paths):
            return "PrivateTmp=yes"
        return "# No PrivateTmp=, which would hide a path above. Move it: a boot may delete it."

    def _token(self) -> Iterator[str]:
        if self.token is not None:
            yield "# Read by systemd as root, for the first start. The file can go after that."
            yield f"# This needs systemd {CREDENTIALS_SINCE} or newer."
            yield f"LoadCredential=token:{_plain(self.token[1])}"
            yield r"SetCredential=token:\n"


def _can_be_state_directory(path: Path) -> bool:
    """Whether `StateDirectory=` can name the folder: it rejects `..`, and `a:b` makes a link."""
    return _STATE in path.parents and ".." not in path.parts and ":" not in str(path)


def _plain(path: Path) -> str:
    if not _PLAIN.fullmatch(str(path)):
        raise ConfigError(
            f"{str(path)!r}: some of these characters are special in a systemd unit; use a path"
            " of letters, digits and ./@:+,=~-_"
        )
    return str(path)


def _quoted(word: str) -> str:
    """Quote a command-line word for systemd."""
    if _PLAIN.fullmatch(word):
        return word
    for character, escaped in _ESCAPES:
        word = word.replace(character, escaped)
    word = _UNPRINTABLE.sub(lambda match: f"\\x{ord(match[0]) & 0xFF:02x}", word)
    return f'"{word}"'
