"""Reads a daemon's command line, account and environment from its systemd unit."""

import contextlib
import os
import pwd
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.node.config.load import Resolved, resolve
from zlayer_native.node.daemon.settings import single_server_defaults
from zlayer_native.node.daemon.worker_config import WORKER_DEFAULTS, labels_of
from zlayer_native.node.setup.systemctl import SYSTEM_PATH
from zlayer_native.node.setup.unit_text import UNIT_NAMES
from zlayer_native.replicas.checks.calling import call
from zlayer_native.system.files import presence

UNITS = Path("/etc/systemd/system")
#: The configuration key that each daemon option sets.
_KEYS = {
    "--name": "name",
    "--advertise": "advertise",
    "--data-dir": "data_dir",
    "--log-level": "log.level",
    "--http": "http.bind",
    "--dns": "dns.bind",
    "--workers": "cluster.worker_grpc_addr",
}
_OTHER_OPTIONS = ("--config", "--set", "--label", "--server", "--raft", "--join", "--token-file")
_VARIABLES = ("Environment", "EnvironmentFile")


@dataclass(frozen=True, kw_only=True)
class Daemon:
    """The start-up settings of a server or worker daemon.

    Attributes:
        role: `server` or `worker`.
        user: the account that it runs as.
        program: the command-line words before the role.
        options: the words after the role, as pairs of an option and its value.
        env: the variables that its unit sets.
        variable_lines: the lines of the unit's own file that set variables.
        profile: its AppArmor profile, if it has one.
        files: its unit's file, then the drop-ins; empty if it has no unit.
        is_overridden: whether a drop-in replaces the command or the account.
    """

    role: str
    user: str = "root"
    program: Sequence[str] = ()
    options: Sequence[Sequence[str]] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    variable_lines: Sequence[str] = ()
    profile: str = ""
    files: Sequence[str] = ()
    is_overridden: bool = False

    @property
    def unit(self) -> str:
        """The name of the daemon's systemd unit."""
        return UNIT_NAMES[self.role]

    @property
    def config_file(self) -> Path | None:
        """The daemon's configuration file, if it has one."""
        named = self.option("--config") or self.env.get("ZLAYER_CONFIG")
        return Path("/", named) if named else None

    def option(self, name: str) -> str | None:
        """Return the last value of a command-line option, or None if it is absent."""
        return next(reversed(self._values(name)), None)

    def _values(self, name: str) -> list[str]:
        return [value for option, value in self.options if option == name]

    def resolve(self, changes: Mapping[str, Any] | None = None) -> Resolved:
        """Load the configuration as the daemon would, overridden by `changes` (by dotted key).

        Raises:
            ConfigError: with a line for each problem.
        """
        flags: dict[str, Any] = {key: self.option(option) for option, key in _KEYS.items()}
        implied: Mapping[str, Any] = single_server_defaults(self.option("--raft"))
        if self.role == "worker":
            implied = WORKER_DEFAULTS
            flags["cluster.servers"] = self._values("--server") or None
            flags["cluster.labels"] = labels_of(self._values("--label")) or None
        flags |= dict(text.partition("=")[::2] for text in self._values("--set"))
        for key, value in (changes or {}).items():
            before = flags.pop(key, None)  # Re-insert it last, so that it overrides a parent key.
            flags[key] = before | value if isinstance(before, dict) else value
        return resolve(self.config_file, env=self.env, flags=flags, implied=implied)

    async def call(self, function: str, **arguments: Any) -> Any:
        """Call a function with this daemon's account, variables and AppArmor profile.

        Raises:
            ZLayerError: the process could not start, or gave no answer.
            KeyError: there is no such account.
        """
        entry = account(self.user)
        inherited = {
            name: os.environ[name] for name in ("PYTHONPATH", "LANG") if name in os.environ
        }
        env = {**inherited, "PATH": SYSTEM_PATH, "HOME": entry.pw_dir, **self.env}
        if presence.exists(credentials := Path("/run/credentials", self.unit)):
            env["CREDENTIALS_DIRECTORY"] = str(credentials)
        options: dict[str, Any] = {"env": env}
        if entry.pw_uid != os.geteuid():
            groups = os.getgrouplist(entry.pw_name, entry.pw_gid)
            options |= {"user": entry.pw_uid, "group": entry.pw_gid, "extra_groups": groups}
        if is_profile_loaded(self.profile) and (tool := shutil.which("aa-exec", path=SYSTEM_PATH)):
            options["before"] = [tool, "--profile", self.profile, "--"]
        return await call(function, arguments, **options)


def account(user: str) -> pwd.struct_passwd:
    """Look up an account by its name or number, as `User=` does.

    Raises:
        KeyError: there is none.
    """
    return pwd.getpwuid(int(user)) if user.isdecimal() else pwd.getpwnam(user)


def is_profile_loaded(name: str) -> bool:
    """Whether the kernel has an AppArmor profile. Only root can tell."""
    with contextlib.suppress(OSError):
        loaded = Path("/sys/kernel/security/apparmor/profiles").read_text().splitlines()
        return any(line.rpartition(" (")[0] == name for line in loaded)
    return False


def installed(role: str) -> Daemon | None:
    """Read a daemon's unit with its drop-ins; None if it has no unit.

    Raises:
        ConfigError: the unit is masked, or starts something other than `zlayerd ROLE`.
    """
    unit = UNITS / UNIT_NAMES[role]
    if not presence.exists(unit):
        return None
    if not presence.is_file(unit):
        raise ConfigError(f"{unit} is masked: run `systemctl unmask {unit.name}` first")
    unit_settings = list(_settings(unit))
    drop_ins = sorted(UNITS.glob(f"{unit.name}.d/*.conf"))
    drop_in_settings = [setting for file in drop_ins for setting in _settings(file)]
    effective = dict(unit_settings + drop_in_settings)
    try:
        words = _words(effective.get("ExecStart", ""))
        role_index = words.index(role, 1)
        options = list(_options(words[role_index + 1 :]))
        env = _environment(unit_settings + drop_in_settings)
    except ValueError as error:
        raise ConfigError(
            f"{unit} does not start a {role} with plain options ({error}): correct its"
            " ExecStart=, or delete the unit"
        ) from None
    return Daemon(
        role=role,
        user=effective.get("User") or "root",
        program=words[:role_index],
        options=options,
        env=env,
        variable_lines=[f"{key}={value}" for key, value in unit_settings if key in _VARIABLES],
        profile=effective.get("AppArmorProfile", "").removeprefix("-"),
        files=[str(file) for file in (unit, *drop_ins)],
        is_overridden=any(key in ("ExecStart", "User") for key, _ in drop_in_settings),
    )


def _settings(file: Path) -> Iterator[tuple[str, str]]:
    """Yield the keys and values of a unit's section [Service], in their order."""
    lines = (line.strip() for line in file.read_text(errors="surrogateescape").splitlines())
    text = "\n".join(line for line in lines if not line.startswith(("#", ";")))
    section = ""
    for line in text.replace("\\\n", " ").splitlines():
        key, equals, value = line.partition("=")
        if line.startswith("["):
            section = line
        elif equals and section == "[Service]":
            yield key.strip(), value.strip()


def _words(line: str) -> list[str]:
    return [word.replace("%%", "%").replace("$$", "$") for word in shlex.split(line)]


def _options(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    rest = iter(words)
    for word in rest:
        option, equals, attached = word.partition("=")
        option = "--config" if option == "-c" else option
        value = attached if equals else next(rest, None)
        if value is None or option not in (*_KEYS, *_OTHER_OPTIONS):
            raise ValueError(f"it has {option}")
        if option not in ("--join", "--token-file") and re.search(r"\$\{|^\$\w", value):
            raise ValueError(f"{option} has a variable")
        yield option, value


def _environment(settings: Sequence[tuple[str, str]]) -> dict[str, str]:
    """Return a unit's variables. An empty value resets its list, and files take precedence."""
    lists: dict[str, list[str]] = {key: [] for key in _VARIABLES}
    for key, value in settings:
        if key in lists:
            lists[key] = [*lists[key], value] if value else []
    pairs = [word for line in lists["Environment"] for word in _words(line)]
    variables = dict(pair.partition("=")[::2] for pair in pairs)
    for file in lists["EnvironmentFile"]:
        variables |= variables_in(Path(file.removeprefix("-")))
    return variables


def variables_in(file: Path) -> dict[str, str]:
    """Return the variables of a file with lines `NAME=VALUE`; none if it can't be read.

    Raises:
        ValueError: a quote is not closed.
    """
    with contextlib.suppress(OSError):
        lines = map(str.strip, file.read_text().splitlines())
        pairs = (" ".join(shlex.split(line)) for line in lines if re.match(r"\w+=", line))
        return dict(pair.partition("=")[::2] for pair in pairs)
    return {}
