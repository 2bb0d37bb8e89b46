"""Chooses the identity of a `Client`, which belongs to the token that enrolled it.

    identity/                  the first identity
        token.json             the id of its token, and the files that the token was read from
        others/TOKEN_ID/       the identity of each further token, with a token.json of its own

A token's id also stands for its cluster. Releases up to 0.6.0 wrote no token.json, so the cluster
is asked which token enrolled such an identity.
"""

import contextlib
import json
import os
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TypedDict

from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import (
    ConfigError,
    EnrollmentError,
    IdentityError,
    ProofRefused,
    WorkerRemoved,
)
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.identity.validity import BACKDATE
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.state_files import read_state
from zlayer_native.system.log import get_logger
lazy from zlayer_native.identity.claims import SignedClaims
lazy from zlayer_native.identity.token import decode

_RECORD, _OTHERS = "token.json", "others"
#: Number of token files that an identity remembers; a program may use a new path at each start.
_TOKEN_FILES_MAX = 32

#: Asks the cluster for the id of the token that enrolled an identity.
AskTokenId = Callable[[Identity], Awaitable[str]]

_log = get_logger("zlayer_native.worker.client")


class _Record(TypedDict):
    token_id: str
    #: For each path, a count that is highest for the token that the file held last.
    token_files: dict[str, int]


@dataclass(frozen=True)
class ChosenIdentity:
    """The folder of a client's identity, and the only token that may enrol or readmit it."""

    folder: Path
    token: TokenSource


class ClientIdentities:
    """The identities below one folder, which the caller has locked."""

    def __init__(self, root: Path, ask_token_id: AskTokenId) -> None:
        self._root = root
        self._ask_token_id = ask_token_id
        folders = [root, *sorted((root / _OTHERS).glob("*/"))]
        self._records: dict[Path, _Record] = {
            folder: record
            for folder in folders
            if (record := read_state(folder / _RECORD, _Record)) is not None
        }
        self._enrolled = [folder for folder in folders if not IdentityStore(folder).is_empty()]

    async def choose(self, source: TokenSource) -> ChosenIdentity:
        """Return the identity for a token; its folder is empty if the token has yet to enrol.

        Raises:
            ConfigError: no token was given, and there are several identities.
            IdentityError: the token file can't be read, and no identity came from it.
            TokenInvalid: the token is malformed.
            EnrollmentError: no server said which token enrolled an identity of 0.6.0.
        """
        if source.file is None and not source.line:
            return ChosenIdentity(self._only_identity(), source)
        path = None if source.file is None else _absolute(source.file)
        known = self._last_read_from(path)
        if known is not None and path == "-" and (sys.stdin is None or sys.stdin.isatty()):
            return ChosenIdentity(known, TokenSource())
        try:
            line = source.read(self._root)
        except IdentityError:
            if known is None:
                raise
            return ChosenIdentity(known, TokenSource())
        return ChosenIdentity(await self._folder_of(line, path), TokenSource(line=line))

    def _only_identity(self) -> Path:
        if len(self._enrolled) > 1:
            raise ConfigError(
                f"{self._root} holds the identities of {len(self._enrolled)} tokens, and no token"
                " was given: pass this program's `token` or `token_file` again; the token may have"
                " expired, and the file may be gone"
            )
        return self._enrolled[0] if self._enrolled else self._root

    def _last_read_from(self, path: str | None) -> Path | None:
        """Return the identity of the token that a file held last, or else one of 0.6.0."""
        counts = self._counts_of(path)
        folders = [folder for folder in self._enrolled if folder in counts]
        inherited = self._root if self._has_inherited_identity else None
        return max(folders, key=counts.__getitem__, default=inherited)

    def _counts_of(self, path: str | None) -> dict[Path, int]:
        return {
            folder: record["token_files"][path]
            for folder, record in self._records.items()
            if path in record["token_files"]
        }

    @property
    def _has_inherited_identity(self) -> bool:
        return self._root in self._enrolled and self._root not in self._records

    async def _folder_of(self, line: str, path: str | None) -> Path:
        token = decode(line).claims
        owned = (
            folder for folder, known in self._records.items() if known["token_id"] == token.jti
        )
        if (folder := next(owned, None)) is None:
            is_root_free = self._root not in self._enrolled
            is_own = self._has_inherited_identity and await self._enrolled_inherited(token)
            if is_own is None:
                return self._root
            folder = self._root if is_root_free or is_own else self._root / _OTHERS / token.jti
        self._record(folder, token.jti, path)
        return folder

    async def _enrolled_inherited(self, token: SignedClaims) -> bool | None:
        """Whether a token enrolled the identity of 0.6.0; None if the servers can't say."""
        identity = IdentityStore(self._root).load()
        if identity is None or identity.cluster_id != token.cluster_id:
            return False
        if datetime.fromtimestamp(token.created_s, UTC) > identity.not_before + 2 * BACKDATE:
            return False  # The token is newer than the certificate, whatever the clocks' skew.
        try:
            return await self._ask_token_id(identity) == token.jti
        except WorkerRemoved, ProofRefused:
            return False  # The cluster does not accept the identity any more.
        except EnrollmentError as error:
            if error.code != "UNIMPLEMENTED":
                error.add_note(f"The cluster must confirm once that {self._root} is this token's.")
                raise
        _log.warning(
            "the servers are too old to say which token enrolled this identity, so it is used"
            " unchecked: upgrade them to 0.7.0",
            folder=str(self._root),
        )
        return None

    def _record(self, folder: Path, token_id: str, path: str | None) -> None:
        """Record a folder's token, and that `path` holds that token now."""
        before = self._records.get(folder)
        is_known = before is not None and before["token_id"] == token_id
        token_files = dict(before["token_files"]) if before and is_known else {}
        counts = self._counts_of(path)
        highest = max(counts.values(), default=0)
        if is_known and (path is None or counts.get(folder) == highest):
            return
        if path is not None:
            token_files.pop(path, None)
            token_files[path] = highest + 1
        record: _Record = {
            "token_id": token_id,
            "token_files": dict([*token_files.items()][-_TOKEN_FILES_MAX:]),
        }
        # A full disk must not stop a client that has its identity.
        with contextlib.suppress(*([IdentityError] if folder in self._enrolled else [])):
            files.make_private_dir(folder)
            files.write_private(folder / _RECORD, json.dumps(record).encode())


def _absolute(token_file: Path) -> str:
    """Return the path as it is recorded. Links stay, because a mounted secret's target changes."""
    return "-" if str(token_file) == "-" else os.path.abspath(token_file)  # noqa: PTH100
