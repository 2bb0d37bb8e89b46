"""`connect`, and the connection that it returns."""

import os
from collections.abc import Generator
from pathlib import Path
from typing import Any, Self

from zlayer_native._public import public
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, Remote
from zlayer_native.client.http.target import checked_secret
from zlayer_native.client.remote.administration import Administration
from zlayer_native.client.remote.remote_backend import RemoteBackend
from zlayer_native.client.remote.values import RemoteValues
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import Duration, request_timeout


@public
class RemoteConnection(Administration):
    """A cluster as `connect` returns it: a `Connection` over HTTP that can also administer it.

    Attributes:
        projects: the projects.
        api_tokens: the tokens of the HTTP API.
        tokens: the join tokens.
        clients: the programs that have enrolled as clients.
        raft: the servers, and backups.
        ca: the CA, and certificates.
        routes: the routes of services.
    """

    def __init__(self, api: Api) -> None:
        self._backend = self._remote = RemoteBackend(api)
        self.values = KV(values := RemoteValues(self._remote), values)

    def _describe(self) -> str:
        return f"{self._remote.api.url} {self._remote.state}"

    def __repr__(self) -> str:
        return f"<Connection {self._describe()}>"

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        try:
            await self._remote.read(Api.sign_in_whoami)
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections to the servers. Safe to call more than once."""
        self._remote.close()


def connect(
    addr: str | None = None,
    *,
    context: str | None = None,
    project: str | None = None,
    token: str | None = None,
    token_file: str | os.PathLike[str] | None = None,
    ca: str | os.PathLike[str] | None = None,
    timeout: Duration = SERVICE_CHANGE_SECS,
) -> RemoteConnection:
    """Connect to a cluster's HTTP API, and return a `RemoteConnection`.

    `async with zl.connect() as cluster: …`, or `cluster = await zl.connect()` and at the end
    `await cluster.close()`. What is left out is found as `zlayerd` finds it: in `ZLAYER_ADDR`,
    `ZLAYER_TOKEN_FILE`, `ZLAYER_TOKEN` and `ZLAYER_CACERT`, in the current context, or on this
    machine.

    Calls raise the errors that they raise on a `Cluster`. In addition they raise `Unreachable` if
    no server answers, and `ApiError` if the token is not valid or lacks the scope.

    Args:
        addr: address of a server, or several separated by commas.
        context: name of a context of `zlayerd context`.
        project: the project to act in; by default `ZLAYERD_PROJECT`, or that of the context or of
            the token.
        token: secret of an API token.
        token_file: file with that secret.
        ca: file with the only CA certificate to trust.
        timeout: time that each server has to respond.

    Raises:
        ConfigError: an address, the context or the CA file can't be used.
        ApiError: there is no secret, or it may not be sent to that address.
        ProjectNotFound: there is no such project.
    """
    if token:  # Check it here: the error of `http.client` would quote the secret.
        checked_secret(token.strip(), "the argument `token`")
    given = {"addr": addr, "token_file": token_file, "ca": ca}
    typed = frozenset(name for name, value in given.items() if value)
    addr = addr or os.environ.get("ZLAYER_ADDR")
    files = token_file or os.environ.get("ZLAYER_TOKEN_FILE"), ca or os.environ.get("ZLAYER_CACERT")
    file, authority = (Path(item) if item else None for item in files)
    address = str(addr) if addr else None
    remote = Remote(
        address, file, authority, request_timeout(timeout), context, typed, token, project
    )
    return RemoteConnection(remote.connect())
