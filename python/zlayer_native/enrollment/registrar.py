"""Calls of the Enrollment service, made by subprocesses."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from zlayer_native.enrollment.enroll_subprocess import FailureCallback, run_enroll_subprocess
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.identity.store import Identity, IdentityStore


class Registrar(Protocol):
    """Calls the Enrollment service; identities are written to the identity folder."""

    async def enrol(
        self,
        token: str,
        machine: Mapping[str, Any],
        secs: float | None,
        on_failure: FailureCallback,
    ) -> dict[str, str]:
        """Redeem a token; return the granted labels."""

    async def renew(self, secs: float | None, on_failure: FailureCallback, token: str = "") -> None:
        """Replace the certificate. A token is needed if it expired beyond the grace period."""

    async def change_labels(
        self,
        identity: Identity,
        new: Mapping[str, str],
        unset: Sequence[str],
        on_failure: FailureCallback,
    ) -> dict[str, str]:
        """Change the node's labels, retrying without limit; return all of its labels."""

    async def change_name(self, identity: Identity, name: str, on_failure: FailureCallback) -> None:
        """Change the name of the node; give up after a minute."""


async def load_identity(folder: Path, known: Identity | None) -> Identity | None:
    """Read and check an identity in a subprocess, so that this process needs no cryptography.

    Args:
        folder: the identity folder.
        known: a previously checked identity. While the files still match it, no subprocess is
            needed.

    Raises:
        IdentityError: as `IdentityStore.load`.
    """
    store = IdentityStore(folder)
    if store.is_empty():
        return None
    if known is not None and store.holds(known):
        return known
    request = {"verb": "load", "identity_dir": str(folder)}
    fields = (await run_enroll_subprocess(request, lambda _: None))["identity"]
    return None if fields is None else Identity.of_json(fields)


class SubprocessRegistrar:
    """A `Registrar` that runs each call in a subprocess.

    Args:
        servers: `host:port` each.
        identity_dir: folder of the identity.
        role: `worker` or `client`; a token for another role is rejected before it is sent.

    Attributes:
        enrolled: the identity that `enrol` got and checked, for `load_identity`.
    """

    def __init__(
        self, servers: tuple[str, ...], identity_dir: Path, *, role: str = "worker"
    ) -> None:
        self._servers = servers
        self._role = role
        self._identity_dir = identity_dir.absolute()
        self.enrolled: Identity | None = None

    async def _call(self, verb: str, on_failure: FailureCallback, **fields: Any) -> dict[str, Any]:
        """Make a call, trying the configured servers and those learned from the cluster."""
        servers = ServerList(self._identity_dir).with_configured(self._servers)
        request = {"verb": verb, "servers": servers, "identity_dir": str(self._identity_dir)}
        return await run_enroll_subprocess(request | fields, on_failure)

    async def enrol(
        self,
        token: str,
        machine: Mapping[str, Any],
        secs: float | None,
        on_failure: FailureCallback,
    ) -> dict[str, str]:
        """Redeem a token; return the granted labels."""
        done = await self._call(
            "enrol", on_failure, role=self._role, token=token, machine={**machine}, total_secs=secs
        )
        self.enrolled = Identity.of_json(done["identity"])
        return dict(done["labels"])

    async def renew(self, secs: float | None, on_failure: FailureCallback, token: str = "") -> None:
        """Replace the certificate."""
        await self._call("renew", on_failure, total_secs=secs, token=token)

    async def change_labels(
        self,
        identity: Identity,
        new: Mapping[str, str],
        unset: Sequence[str],
        on_failure: FailureCallback,
    ) -> dict[str, str]:
        """Change the node's labels. The identity is passed in, as the folder has a single user."""
        done = await self._call(
            "change_labels", on_failure, identity=_pems(identity), new=dict(new), unset=list(unset)
        )
        return dict(done["labels"])

    async def change_name(self, identity: Identity, name: str, on_failure: FailureCallback) -> None:
        """Change the node's name."""
        await self._call("change_name", on_failure, identity=_pems(identity), name=name)

    async def token_id(self, identity: Identity, secs: float | None) -> str:
        """Return the id of the token that enrolled a client."""
        done = await self._call(
            "token_id", lambda _: None, identity=_pems(identity), total_secs=secs
        )
        return str(done["token_id"])


def _pems(identity: Identity) -> list[str]:
    return [identity.cert_pem, identity.key_pem, identity.ca_pem]
