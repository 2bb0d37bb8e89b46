"""Enrolment compatibility with release 2d6d296: its service name, status codes and tokens.

Its messages have the same field numbers and types as the current ones, so the handlers are shared.
"""

from __future__ import annotations

from dataclasses import replace

import grpc

from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2 as pb
from zlayer_native.errors import InvalidRequest
from zlayer_native.node.enroll.control_state import ControlState
from zlayer_native.node.enroll.reasons import Reason
from zlayer_native.node.enroll.rpc_status import RpcStatus, status_for
from zlayer_native.node.identity.claims import invalid_token_error
from zlayer_native.node.identity.token import generic_token_error, unusable_token_error

SERVICE_NAME = "zlayer.cluster.v1.Enrollment"

#: Reasons that release 2d6d296 reported as RESOURCE_EXHAUSTED, and later ones as
#: FAILED_PRECONDITION.
_EXHAUSTED = frozenset({Reason.TOKEN_USED_UP, Reason.LIMIT_REACHED})


def old_status_for(error: BaseException) -> RpcStatus:
    """Return the status for an error, with the code that release 2d6d296 gave it."""
    status = status_for(error)
    if status.reason in _EXHAUSTED:
        return replace(status, code=grpc.StatusCode.RESOURCE_EXHAUSTED)
    return status


async def refuse_server(_: pb.JoinServerRequest) -> pb.JoinServerResponse:
    """Refuse a server of release 2d6d296 before its token is used: it could not talk to the others.

    Raises:
        InvalidRequest: always.
    """
    raise InvalidRequest(
        "a server of release 2d6d296 can't join servers of a later release: install their version"
        " on this machine; no use of the token was counted",
        code="invalid",
    )


async def check_token(state: ControlState, jti: str) -> None:
    """Check that a token in the format of release 2d6d296 may be used.

    A stolen `token.key` is enough to make such a token for any id. So it is only valid for a record
    which that release wrote, and only until a rotation of the CA begins: a server that joined after
    that would get the next CA's key.

    Raises:
        TokenInvalid: the token may not be used.
    """
    await state.read_barrier()  # Another server may have begun a rotation a moment ago.
    is_from_first_release, has_rotated = state.token_origin(jti)
    if not is_from_first_release:
        raise generic_token_error() from invalid_token_error(
            "it is signed with this cluster's token.key in the format of release 2d6d296, but that"
            " release is not known to have made a token of its id"
        )
    if has_rotated:
        raise unusable_token_error(
            jti,
            "was made by release 2d6d296, and expired when a rotation of the CA began: make "
            "a new one",
        )
