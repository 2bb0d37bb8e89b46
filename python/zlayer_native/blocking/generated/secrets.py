"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import builtins
from collections.abc import Mapping
from typing import Any

import zlayer_native.client.connection.secrets as original
from zlayer_native._public import public_blocking
from zlayer_native.client.connection.secrets import Secret, SecretChange
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterSecrets(ProcessBound):
    """The same as `zlayer_native.ClusterSecrets`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterSecrets = cluster.secrets
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def put(
        self, name: str, value: bytes | str, *, wait: bool = False, timeout: Duration | None = None
    ) -> SecretChange:
        """Create or change a secret. If the value changes, services that use it are restarted."""
        return self._loop.run(self._inner.put(name, value, wait=wait, timeout=timeout))

    def put_many(
        self,
        values: Mapping[str, bytes | str],
        *,
        wait: bool = False,
        timeout: Duration | None = None,
    ) -> tuple[SecretChange, ...]:
        """Create or change several secrets of one project in one step, or none of them."""
        return self._loop.run(self._inner.put_many(values, wait=wait, timeout=timeout))

    def remove(self, name: str) -> None:
        """Remove a secret."""
        self._loop.run(self._inner.remove(name))

    def list(self, *, all_projects: bool = False) -> builtins.list[Secret]:
        """Return the project's secrets, sorted by name."""
        return self._loop.run(self._inner.list(all_projects=all_projects))
