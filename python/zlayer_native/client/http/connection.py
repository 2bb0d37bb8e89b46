"""Resolves the servers, the API secret and the CA that a command uses.

The servers come from the first of `--addr`, `--context`, `ZLAYER_ADDR`, `ZLAYER_CONTEXT`, the
current context, and this machine's own server. If there is no secret either, the user's running
`zlayerd dev` takes the place of that server. The environment variables for the secret and the CA
go with `ZLAYER_ADDR`. Only options override a context's own secret and CA, so that one cluster
never receives the secret of another.
"""

import os
import sys
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from zlayer_native.client.http import context_file
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.context_file import LOCAL, LOCAL_ADDR
from zlayer_native.client.http.target import (
    Address,
    Secret,
    check_secrecy,
    find_secret,
    has_default_secret,
    parse_addresses,
)
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.projects import (
    DEFAULT,
    PROJECT_EXPECTED,
    PROJECT_VARIABLE,
    is_project_name,
)
lazy from zlayer_native.client.http import dev_clusters
lazy from zlayer_native.client.http.dev_clusters import DevCluster

CONTEXT_VARIABLE = "ZLAYER_CONTEXT"
#: Default of `--timeout`, in seconds. A server waits up to 5 for a leader, and 15 for its answer.
TIMEOUT_SECS = 25.0
#: Default timeout for a change of a service, which may be queued for 45 s at each of two leaders.
SERVICE_CHANGE_SECS = 120.0


def checked_project(name: str, source: str) -> str:
    """Return the name of a project; raise `ConfigError` if none can have it."""
    if not is_project_name(name):
        raise ConfigError(f"{source}: expected {PROJECT_EXPECTED}, got {name[:64]!r}")
    return name


@dataclass(frozen=True)
class Remote:
    """The connection options of a command, as they were given.

    Attributes:
        addr: `--addr` or ZLAYER_ADDR.
        token_file: `--token-file` or ZLAYER_TOKEN_FILE.
        ca: `--ca` or ZLAYER_CACERT: the only CA that is trusted.
        timeout: seconds to wait for each response.
        context: `--context`.
        typed: names of the options that were typed, and do not come from a variable.
        token: a secret that a program has given; it wins over all others.
        project: `--project`; it wins over ZLAYERD_PROJECT, and that over the context's.
        ignores_project: omit the project from requests, because they concern the whole cluster.
        notify: gets the message that the cluster of `zlayerd dev` is used.
    """

    addr: str | None = None
    token_file: Path | None = None
    ca: Path | None = None
    timeout: float = TIMEOUT_SECS
    context: str | None = None
    typed: frozenset[str] = frozenset()
    token: str | None = field(default=None, repr=False)
    project: str | None = None
    ignores_project: bool = False
    notify: Callable[[str], object] | None = field(default=None, compare=False)

    def connect(self, timeout: float | None = None, *, all_projects: bool = False) -> Api:
        """Make a client of the API. Nothing is sent yet.

        Args:
            timeout: seconds, in place of the attribute.
            all_projects: its requests name no project.

        Raises:
            ConfigError: an address, the context or the CA file can't be used.
            ApiError: there is no secret, or it may not be sent there.
        """
        addresses, secret, ca = self._resolve()
        api = Api(
            addresses, secret, ca=ca, timeout=timeout or self.timeout, project=self._project()
        )
        return api.everywhere() if all_projects or self.ignores_project else api

    def typed_options(self) -> dict[str, str]:
        """Return the options that another command needs to reach this cluster as this caller."""
        given = {
            "--context": self.context,
            "--addr": self._if_typed("addr", self.addr),
            "--token-file": self._if_typed("token_file", self.token_file),
            "--ca": self._if_typed("ca", self.ca),
        }
        return {flag: str(value) for flag, value in given.items() if value}

    def is_default_implied(self) -> bool:
        """Whether commands without `--project` act in the project `default`."""
        try:
            return replace(self, project=None)._project() in ("", DEFAULT)
        except ConfigError:
            return False

    def dev_cluster(self) -> DevCluster | None:
        """Return the user's running `zlayerd dev`, unless anything names another cluster."""
        if self.addr is not None or self.token or self.token_file or self._context_name():
            return None
        if sys.platform != "linux" or has_default_secret():
            return None
        return dev_clusters.find()

    def _context_name(self) -> str | None:
        if self.context is None and self.addr is None:
            return os.environ.get(CONTEXT_VARIABLE) or context_file.load().current
        return self.context

    def _project(self) -> str:
        if self.project is not None:  # Reject an empty name, instead of treating it as `default`.
            return checked_project(self.project, "project")
        if project := os.environ.get(PROJECT_VARIABLE):
            return checked_project(project, PROJECT_VARIABLE)
        name = self._context_name()
        return context_file.load().get(name).project if name else ""

    def _resolve(self) -> tuple[tuple[Address, ...], Secret, Path | None]:
        if not (name := self._context_name()):
            if dev := self.dev_cluster():
                if self.notify:
                    self.notify(f"using the dev cluster at {dev.addr}")
                addresses = parse_addresses(dev.addr)
                return addresses, find_secret(dev.token_file, addresses), self.ca
            addresses = parse_addresses(LOCAL_ADDR if self.addr is None else self.addr)
            return (
                addresses,
                self._explicit_secret(addresses) or find_secret(self.token_file, addresses),
                self.ca,
            )
        context = context_file.load().get(name)
        addr = self._if_typed("addr", self.addr)
        addresses = parse_addresses(",".join(context.addresses) if addr is None else addr)
        ca = self._if_typed("ca", self.ca) or (Path(context.ca_file) if context.ca_file else None)
        typed_file = self._if_typed("token_file", self.token_file)
        if own := self._explicit_secret(addresses):
            secret = own
        elif typed_file is None and context.token:
            check_secrecy(addresses)
            secret = Secret(context.token, str(context_file.path()))
        elif typed_file is not None or context.token_file:
            secret = find_secret(typed_file or Path(context.token_file), addresses)
        elif name == LOCAL:
            secret = find_secret(None, addresses, takes_variable=False)
        else:
            secret = find_secret(self.token_file, addresses)
        return addresses, secret, ca

    def _explicit_secret(self, addresses: tuple[Address, ...]) -> Secret | None:
        if not self.token:
            return None
        check_secrecy(addresses)
        return Secret(self.token.strip(), "the argument `token`")

    def _if_typed[T](self, option: str, value: T | None) -> T | None:
        return value if option in self.typed else None
