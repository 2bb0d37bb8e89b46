"""Admission of workers: checks a request, commits the token's redemption, signs the certificate.

Checks run in this order: token (form, signature, time), its record, labels and names, the CSR. Only
then is a command proposed, so a bad request costs no log entry. The certificate is signed after the
commit; its serial and expiry are chosen before, so the log lists every certificate that may exist.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, cast

from zlayer_native.enrollment.retry import ClockSkew
from zlayer_native.errors import (
    InvalidRequest,
    LabelNotPermitted,
)
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.csr import check_csr
from zlayer_native.identity.keys import key_hash
from zlayer_native.identity.validity import BACKDATE
from zlayer_native.model.generated.commands import CertificateRecord, Profile
from zlayer_native.model.scalars.labels import (
    KEY_EXPECTED,
    LABELS_MAX,
    NAME_EXPECTED,
    RESERVED_PREFIX,
    VALUE_EXPECTED,
    is_label_key,
    is_label_value,
    is_name,
    is_reserved,
)
from zlayer_native.node.admission.control_state import ControlState
from zlayer_native.node.admission.token_validator import TokenValidator

#: Maximum length of a profile field, in characters.
_DESCRIPTION_CHARACTERS_MAX = 64


@dataclass(frozen=True, kw_only=True)
class WorkerJoinRequest:
    """A worker's request to join, not yet checked. The token is a secret.

    `clock_ms` is the worker's wall clock, Unix milliseconds; 0 is unknown.
    """

    token: str
    csr: bytes
    name: str
    labels: Mapping[str, str]
    profile: Mapping[str, Any]
    clock_ms: int = 0

    def __repr__(self) -> str:
        return "WorkerJoinRequest(***)"


@dataclass(frozen=True, kw_only=True)
class WorkerGrant:
    """The response to an admitted worker. `certificate` is DER."""

    node_id: int
    token_jti: str
    certificate: bytes
    labels: Mapping[str, str]


class Admission:
    """Admits workers that hold a valid token."""

    def __init__(
        self,
        authority: Authority,
        state: ControlState,
        tokens: TokenValidator,
        *,
        life: timedelta,
        now: Callable[[], float],
    ) -> None:
        self._authority = authority
        self._state = state
        self._tokens = tokens
        self._life = life
        self._now = now

    async def admit(self, request: WorkerJoinRequest) -> WorkerGrant:
        """Redeem the token for the CSR's key; a repeat with the same key gets the same node id.

        Raises:
            TokenInvalid: the token does not admit a worker.
            TokenUsedUp: the token is genuine and has no uses left.
            LabelNotPermitted: a label that the token does not allow.
            InvalidRequest: the CSR or a field is invalid.
            ClockSkew: the certificate would not be valid by the worker's clock.
            KeyInUse: the key belongs to the cluster's CA or to another node.
            IdentityError: this server can't sign certificates now.
        """
        token, record = await self._tokens.validate(request.token, "worker", "client")
        check_labels(request.labels, record)
        check_description(request.name, request.profile)
        public_key = check_csr(request.csr)
        hashed = key_hash(public_key)
        self._tokens.check_key(token, record, hashed)
        serial = profiles.new_serial()
        not_after = self._authority.worker_not_after(self._life)
        check_clock(request.clock_ms, self._now(), not_after)
        outcome = await self._state.propose(
            {
                "type": "redeem",
                "jti": token.jti,
                "name": request.name,
                "labels": dict(request.labels),
                "profile": cast("Profile", dict(request.profile)),
                "certificate": certificate_record(serial, hashed, not_after),
            }
        )
        node_id = int(outcome["node_id"])
        certificate = self._authority.sign_worker(
            node_id, public_key, serial=serial, not_after=not_after
        )
        return WorkerGrant(
            node_id=node_id,
            token_jti=token.jti,
            certificate=profiles.der(certificate),
            labels=outcome["labels"],
        )


def certificate_record(serial: int, hashed: str, not_after: datetime) -> CertificateRecord:
    """Return a `zlayer_core::record::CertificateRecord` in its JSON form."""
    return {
        "serial": format(serial, "x"),
        "key_hash": hashed,
        "not_after_ms": int(not_after.timestamp()) * 1000,
    }


def check_labels(labels: Mapping[str, str], record: Mapping[str, Any]) -> None:
    """Check the requested labels against those that the token sets or allows.

    Raises:
        InvalidRequest: there are too many labels, or one is malformed.
        LabelNotPermitted: a label is reserved, or the token does not allow it.
    """
    if len(labels) > LABELS_MAX:
        raise InvalidRequest(
            f"labels: at most {LABELS_MAX} are allowed, got {len(labels)}", code="invalid"
        )
    for key, value in labels.items():
        if is_reserved(key):
            raise label_not_permitted(key, f"the prefix {RESERVED_PREFIX} is reserved")
        if not is_label_key(key):
            raise InvalidRequest(f"label {key!r}: expected {KEY_EXPECTED}", code="invalid")
        if not is_label_value(value):
            raise InvalidRequest(
                f"label {key}: invalid value: expected {VALUE_EXPECTED}", code="invalid"
            )
        forced = record["labels"].get(key)
        if forced is not None and forced != value:
            raise label_not_permitted(key, "the join token sets a different value")
        if forced is None and key not in record["labels_allowed"]:
            raise label_not_permitted(
                key,
                "the token does not allow it; make one with `zlayerd token create --allow-label"
                f" {key}` or `--label {key}={value}`",
            )


def check_clock(clock_ms: int, now_s: float, not_after: datetime) -> None:
    """Check that a certificate made now is valid by the worker's clock.

    Args:
        clock_ms: the worker's wall clock, Unix milliseconds; 0 is unknown and passes.
        now_s: this server's wall clock, Unix seconds.
        not_after: expiry of the certificate.

    Raises:
        ClockSkew: the certificate would not be valid.
    """
    ahead_s = clock_ms / 1000 - now_s
    if clock_ms and not -BACKDATE.total_seconds() < ahead_s < not_after.timestamp() - now_s:
        direction = "ahead of" if ahead_s > 0 else "behind"
        raise ClockSkew(
            f"this machine's clock is {_format_duration(abs(ahead_s))} {direction} the server's:"
            " correct it; no use of the token was counted"
        )


def _format_duration(seconds: float) -> str:
    """Format a duration in its largest unit, so that the text stays stable across retries."""
    for unit, unit_s in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= unit_s:
            return f"{seconds / unit_s:.0f} {unit}"
    return f"{seconds:.0f} s"


def check_description(name: str, profile: Mapping[str, Any]) -> None:
    """Check the name and profile that a worker sent.

    Raises:
        InvalidRequest: a text is too long, or not printable ASCII.
    """
    if name and not is_name(name):
        raise InvalidRequest(f"name: expected {NAME_EXPECTED}", code="invalid")
    for key in ("os", "arch", "version"):
        text = profile[key]
        if len(text) > _DESCRIPTION_CHARACTERS_MAX or not (text.isascii() and text.isprintable()):
            raise InvalidRequest(
                f"{key}: expected at most {_DESCRIPTION_CHARACTERS_MAX} printable ASCII characters",
                code="invalid",
            )


def label_not_permitted(key: str, reason: str) -> LabelNotPermitted:
    """Make the error for a label that a machine may not have."""
    return LabelNotPermitted(f"label {key}: {reason}", code="label_not_permitted")
