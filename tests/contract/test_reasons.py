"""The names of refusals: one table for both server names."""

import re

import grpc
import pytest
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from tests.contract.refusals import REFUSAL, statuses
from zlayer_native._proto.zlayer.cluster.v1 import reason_pb2
from zlayer_native.enrollment.reasons import PASSING, Reason
from zlayer_native.enrollment.rpc_status import RpcStatus


def test_every_reason_of_a_session_is_in_the_table() -> None:
    names = re.findall(r'Self::\w+ => "([a-z_]+)",', REFUSAL.read_text(encoding="utf-8"))
    assert len(names) == len(set(names)) > 5
    assert set(names) <= set(Reason)


def test_the_enum_of_the_protos_has_the_same_names() -> None:
    descriptor = reason_pb2.Reason.DESCRIPTOR
    names = [name.removeprefix("REASON_").lower() for name in descriptor.values_by_name]
    assert set(names) == {*Reason, "unspecified"}


@pytest.mark.parametrize("status", statuses(), ids=lambda status: status.reason)
def test_reason_retry_hint_and_code_agree_on_whether_a_status_is_retryable(
    status: RpcStatus,
) -> None:
    assert (status.reason in PASSING) == (status.retry_after_ms is not None)
    if status.code is grpc.StatusCode.RESOURCE_EXHAUSTED:
        assert status.reason in PASSING


@pytest.mark.parametrize("status", statuses(), ids=lambda status: status.reason)
def test_status_details_match_the_trailers(status: RpcStatus) -> None:
    trailers = dict(status.metadata())
    details = Status.FromString(trailers["grpc-status-details-bin"])
    assert (details.code, details.message) == (status.code.value[0], status.text)
    by_type = {detail.TypeName(): detail.value for detail in details.details}
    info = ErrorInfo.FromString(by_type.pop("google.rpc.ErrorInfo"))
    assert (info.domain, info.reason.lower()) == ("zlayer.cluster.v1", trailers["zlayer-reason"])
    assert f"REASON_{info.reason}" in reason_pb2.Reason.DESCRIPTOR.values_by_name
    if status.retry_after_ms is not None:
        retry = RetryInfo.FromString(by_type.pop("google.rpc.RetryInfo"))
        assert retry.retry_delay.ToMilliseconds() == int(trailers["zlayer-retry-after-ms"])
    assert not by_type
