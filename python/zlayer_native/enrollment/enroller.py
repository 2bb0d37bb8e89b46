"""Enrolment of a worker: with a token the first time, from the identity folder afterwards."""

import contextlib
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

from zlayer_native.enrollment.enroll_subprocess import FailureCallback
from zlayer_native.enrollment.reasons import Reason
from zlayer_native.enrollment.registrar import Registrar
from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import (
    EnrollmentError,
    IdentityError,
    IdentityInUse,
    WorkerRemoved,
    ZLayerError,
)
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import RepeatFilter, get_logger
from zlayer_native.system.machine.durability import why_ephemeral

_LABELS = "labels.json"

#: Returns the identity of this machine; None before the first enrolment.
LoadIdentity = Callable[[], Awaitable[Identity | None]]

_log = get_logger("zlayer_native.worker.enrollment")


@dataclass(frozen=True)
class Membership:
    """An identity, the labels that the cluster granted, and whether it has just enrolled."""

    identity: Identity
    labels: Mapping[str, str]
    is_new: bool = field(default=False, compare=False)


class Enroller:
    """Obtains and renews the identity in one folder.

    Args:
        store: the identity folder.
        registrar: calls the Enrollment service.
        token: bootstrap token; only read if there is no identity, or it expired long ago.
        machine: profile of this machine; see `machine.describe`.
        secs: how long to retry while servers can't be reached; None retries for ever.
        on_wait: called with the error of every failed round.
        load: reads and checks the identity; None uses the store in this process.
    """

    def __init__(
        self,
        store: IdentityStore,
        registrar: Registrar,
        token: TokenSource,
        machine: Mapping[str, Any],
        *,
        secs: float | None,
        on_wait: FailureCallback = lambda _: None,
        load: LoadIdentity | None = None,
    ) -> None:
        self._store = store
        self._load = load or self._load_in_process
        self._registrar = registrar
        self._token = token
        self._machine = machine
        self._secs = secs
        self._on_wait = on_wait

    async def ensure_member(self, now: datetime) -> Membership:
        """Return this machine's identity and labels, enrolling or renewing first if necessary.

        Raises:
            ConfigError: there is neither an identity nor a token.
            IdentityError: the folder or the token file can't be used.
            TokenInvalid: the line is not a complete token.
            WorkerRemoved: the cluster has removed this node.
            EnrollmentError: no server admitted it; `retryable` says whether to try again.
        """
        identity = await self._load()
        requested: dict[str, str] = dict(self._machine["labels"])
        if identity is None:
            return await self._enrol(requested)
        if now >= identity.not_after:
            _log.info("the certificate has expired", at=f"{identity.not_after:%F %T} UTC")
            identity = await self.renew(self._secs)
        _, labels = self._saved_labels(requested)
        _log.info("this machine is a member", node_id=identity.node_id, labels=labels)
        return Membership(identity, labels)

    async def _enrol(self, requested: Mapping[str, str]) -> Membership:
        token = self._token.read(self._store.folder)
        _log.info("enrolling")
        if reason := why_ephemeral(self._store.folder):
            _log.warning(
                "the identity will be lost: this machine then enrols again as another node, which"
                " takes one more use of a token; put the folder on a disk or a volume",
                folder=str(self._store.folder),
                why=reason,
            )
        on_failure = _log_failures("no server has admitted this machine yet", self._on_wait)
        while True:
            try:
                granted = await self._registrar.enrol(token, self._machine, self._secs, on_failure)
                break
            except ZLayerError as error:
                newer = self._token.read_newer(token)
                if newer is None:
                    raise
                _log.info("the token file has changed: trying the new token", why=str(error))
                token = newer
        # Written after the identity: without this file the requested labels are assumed.
        self._save_request(self._machine["name"], requested, granted)
        identity = await self._load_new()
        _log.info("enrolled", node_id=identity.node_id, labels=granted)
        return Membership(identity, granted, is_new=True)

    async def renew(self, secs: float | None) -> Identity:
        """Replace the certificate and return the new identity of the same node.

        Args:
            secs: how long to retry; None retries for ever.

        Raises:
            WorkerRemoved: the cluster has removed this node.
            EnrollmentError: no server renewed it.
            IdentityError: the folder can't be used.
        """
        on_failure = _log_failures("no server has renewed the certificate yet", self._on_wait)
        try:
            await self._registrar.renew(secs, on_failure)
        except WorkerRemoved as error:
            raise removed_error(self._store.folder, str(error)) from error
        except EnrollmentError as error:
            if getattr(error, "reason", "") != Reason.CERTIFICATE_TOO_OLD:
                if not error.retryable:
                    error.add_note(advice_to_enroll_anew(self._store.folder))
                raise
            await self._readmit(error, secs, on_failure)
        return await self._load_new()

    async def _readmit(
        self, too_old: EnrollmentError, secs: float | None, on_failure: FailureCallback
    ) -> None:
        """Renew a long-expired certificate with the token; on failure, raise `too_old`."""
        try:
            if (token := self._token.read_now()) is not None:
                await self._registrar.renew(secs, on_failure, token)
                _log.info("the token has admitted this machine again, as the same node")
                return
        except ZLayerError as error:
            if isinstance(error, EnrollmentError) and error.retryable:
                raise
            too_old.add_note(f"The token does not admit it: {error}")
        too_old.add_note(
            f"Keep {self._store.folder}. Make a token with `zlayerd token create`, and pass it with"
            " --token-file (token_file)."
        )
        raise too_old

    async def _load_in_process(self) -> Identity | None:
        return self._store.load()

    async def _load_new(self) -> Identity:
        identity = await self._load()
        if identity is None:
            raise IdentityError(f"{self._store.folder}: the new identity is missing")
        return identity

    async def change_labels(self, identity: Identity) -> Mapping[str, str] | None:
        """Request the label changes made in the configuration since the last request.

        Labels that an operator has changed are kept, unless the configuration changed them too. A
        refusal is logged, and the machine keeps its labels. Labels from release 2d6d296 are kept
        until some are configured, because that release only needed them at the first start.

        Returns:
            All labels of the node, or None if nothing was changed.
        """
        requested: dict[str, str] = dict(self._machine["labels"])
        before, granted = self._saved_labels(requested)
        is_inherited = self._are_labels_inherited()
        if is_inherited and not requested:
            return None
        new = {key: value for key, value in requested.items() if before.get(key) != value}
        unset = [key for key in before if key not in requested]
        if not (new or unset):
            if is_inherited:
                with contextlib.suppress(IdentityError):  # A full disk must not stop the worker.
                    self._save_request(self._saved_name(), requested, granted)
            return None
        on_failure = _log_failures("no server has changed this machine's labels yet")
        try:
            labels = await self._registrar.change_labels(identity, new, unset, on_failure)
            self._save_request(self._saved_name(), requested, labels)
        except ZLayerError as error:
            _log.error(
                "this machine keeps its labels, which differ from the configured ones: an "
                "operator can set them with `zlayerd node label NODE KEY=VALUE`",
                configured=requested,
                why=str(error),
            )
            return None
        _log.info("the labels have changed", labels=labels)
        return labels

    async def change_name(self, identity: Identity) -> None:
        """Request the configured name, if it has changed since the last request.

        Otherwise a name set by an operator is kept. A refusal is logged at each start.
        """
        name, before = self._machine["name"], self._saved_name()
        if not name or name == before:
            return
        on_failure = _log_failures("no server has changed this machine's name yet")
        try:
            await self._registrar.change_name(identity, name, on_failure)
        except ZLayerError as error:
            _log.error(
                "this machine keeps its name: an operator can set the configured name",
                command=f"zlayerd node rename {identity.node_id} {name}",
                why=str(error),
            )
            return
        _log.info("the name has changed", before=before, now=name)
        self._save_name(name)

    def note_name(self, identity: Identity) -> None:
        """Warn, once per change, that a new name is not applied to the node.

        Used for host names, which a container may change at each start, and for clients, where
        processes with different names may share an identity.
        """
        name, before = self._machine["name"], self._saved_name()
        if not name or name == before:
            return
        if before is not None:
            _log.warning(
                "this machine's name has changed since its last start, but its node keeps the "
                "old name: an operator can rename it",
                before=before,
                command=f"zlayerd node rename {identity.node_id} {name}",
            )
        self._save_name(name)

    def _save_name(self, name: str) -> None:
        with contextlib.suppress(IdentityError):  # A full disk must not stop the worker.
            requested, granted = self._saved_labels(dict(self._machine["labels"]))
            self._save_request(name, requested, granted, inherited=self._are_labels_inherited())

    def _save_request(
        self,
        name: str | None,
        requested: Mapping[str, str],
        granted: Mapping[str, str],
        *,
        inherited: bool = False,
    ) -> None:
        stored: dict[str, Any] = {"name": name, "asked": dict(requested), "granted": dict(granted)}
        if inherited:
            stored["inherited"] = True
        files.write_private(self._store.folder / _LABELS, json.dumps(stored).encode())

    def _are_labels_inherited(self) -> bool:
        """Whether the labels that were requested last are those that release 2d6d296 stored."""
        with contextlib.suppress(IdentityError, ValueError, TypeError):
            stored = json.loads(files.read_private(self._store.folder / _LABELS))
            return "name" not in stored or "inherited" in stored  # That release stored no name.
        return False

    def _saved_name(self) -> str | None:
        """Return the name that was requested last; None where the file is missing or damaged."""
        with contextlib.suppress(IdentityError, ValueError, KeyError, TypeError):
            name: str | None = json.loads(files.read_private(self._store.folder / _LABELS))["name"]
            return name
        return None

    def _saved_labels(self, requested: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
        """Return the labels that were requested last, and those that the cluster granted then.

        If the file is missing or damaged, both default to the current request.
        """
        with contextlib.suppress(IdentityError, ValueError, KeyError, TypeError):
            stored = json.loads(files.read_private(self._store.folder / _LABELS))
            return dict(stored["asked"]), dict(stored["granted"])
        return requested, requested


def _log_failures(message: str, notify: FailureCallback = lambda _: None) -> FailureCallback:
    """Return a callback that passes each error to `notify` and logs it, throttling repeats."""
    repeats = RepeatFilter()

    def on_failure(error: ZLayerError) -> None:
        notify(error)
        suppressed = repeats.due(str(error))
        if suppressed is not None:
            _log.warning(message, why=str(error), repeats=suppressed)

    return on_failure


def removed_error(folder: Path, reason: str) -> WorkerRemoved:
    """Return the error for a removed node, with advice."""
    return WorkerRemoved(f"{reason.rstrip('.')}. {advice_to_enroll_anew(folder)}")


def in_use_error(folder: Path, reason: str) -> IdentityInUse:
    """Return the error for a node whose session another process has taken over, with advice."""
    return IdentityInUse(
        f"{reason.rstrip('.')}: another process has the identity in {folder}, or a copy of it."
        " This one stops, and does not take the session back. If this machine is the copy, set its"
        " data folder aside, and enrol it with a new token"
    )


def advice_to_enroll_anew(folder: Path) -> str:
    """Return the advice for an identity that is not accepted any more."""
    return (
        "To enrol this machine anew, run `zlayerd setup worker --as-new --token-file FILE`; if"
        f" setup did not make it, move {folder} away and start with a new token."
    )
