"""Stable reason codes for refused calls and sessions, sent in the gRPC trailer `zlayer-reason`.

They match the enum `zlayer.cluster.v1.Reason`. `join.<cluster>` is served by `rpc_status`,
`server.<cluster>` by `zlayer_net::refusal`. A name never changes and is never used again for
something else.
"""

from enum import StrEnum


class Reason(StrEnum):
    """Why a call or a session was refused."""

    # Used by both the Enrollment service and sessions.
    MALFORMED = "malformed"
    NO_LEADER = "no_leader"
    NODE_REMOVED = "node_removed"
    RATE_LIMITED = "rate_limited"
    STOPPING = "stopping"
    TOO_LARGE = "too_large"
    # Enrolments, joins and renewals.
    CANNOT_SIGN = "cannot_sign"
    CERTIFICATE_TOO_OLD = "certificate_too_old"
    CLOCK_SKEW = "clock_skew"
    CSR_REFUSED = "csr_refused"
    IDENTITY_COPIED = "identity_copied"
    INTERNAL = "internal"
    INVALID = "invalid"
    KEY_IN_USE = "key_in_use"
    LABEL_NOT_PERMITTED = "label_not_permitted"
    LIMIT_REACHED = "limit_reached"
    NONCE = "nonce"
    NOT_LEADER = "not_leader"
    OUTCOME_UNKNOWN = "outcome_unknown"
    OVERLOADED = "overloaded"
    PROOF_REFUSED = "proof_refused"
    SERVER_ID_TAKEN = "server_id_taken"
    SERVER_REMOVED = "server_removed"
    TLS_VERSION = "tls_version"
    TOKEN_INVALID = "token_invalid"  # noqa: S105 - not a secret
    TOKEN_USED_UP = "token_used_up"  # noqa: S105 - not a secret
    WRONG_CLUSTER = "wrong_cluster"
    # Sessions.
    AGE = "age"
    CERTIFICATE_EXPIRED = "certificate_expired"
    FEATURE = "feature"
    FULL = "full"
    PROTOCOL = "protocol"
    REPLACED = "replaced"
    MACHINE_IN_DOUBT = "machine_in_doubt"
    SUPERSEDED = "superseded"
    TOO_MANY_CONNECTIONS = "too_many_connections"
    UNKNOWN_NODE = "unknown_node"
    WRONG_NODE_ID = "wrong_node_id"
    # Calls on locks and values.
    BINDING_ENDED = "binding_ended"
    LOCK_NOT_HELD = "lock_not_held"
    INVALID_TTL = "invalid_ttl"
    NOT_A_COUNTER = "not_a_counter"
    COUNTER_OVERFLOW = "counter_overflow"
    FEATURE_LEVEL_TOO_LOW = "feature_level_too_low"
    LOCK_HELD = "lock_held"
    NOT_ASSIGNED = "not_assigned"
    NOT_GRANTED = "not_granted"
    REVISION_MISMATCH = "revision_mismatch"


#: Transient reasons: a retry of the same request may succeed. All others are final.
PASSING = frozenset(
    {
        Reason.AGE,
        Reason.CANNOT_SIGN,
        Reason.CERTIFICATE_EXPIRED,
        Reason.CLOCK_SKEW,
        Reason.FEATURE_LEVEL_TOO_LOW,
        Reason.FULL,
        Reason.LOCK_HELD,
        Reason.NO_LEADER,
        Reason.NONCE,
        Reason.NOT_LEADER,
        Reason.OUTCOME_UNKNOWN,
        Reason.OVERLOADED,
        Reason.PROTOCOL,
        Reason.REPLACED,
        Reason.MACHINE_IN_DOUBT,
        Reason.RATE_LIMITED,
        Reason.STOPPING,
        Reason.TOO_MANY_CONNECTIONS,
    }
)
