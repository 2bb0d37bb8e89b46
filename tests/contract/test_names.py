"""Stable names agree between the Rust source, the recorded lists and the Python mappings."""

import grpc
import pytest

from tests.contract.golden import load, rust_names
from zlayer_native._bridge.errors import error_of
from zlayer_native.api.dashboard import node_index
from zlayer_native.api.messages.problem import problem_of
from zlayer_native.enrollment.rpc_status import status_for
from zlayer_native.errors import REFUSALS, CoreStopped, Overloaded, Refused

NAMES = load("names")
COMMAND, RECORD = "zlayer-core/src/command/mod.rs", "zlayer-core/src/record/mod.rs"
OUTCOME, REFUSAL = "zlayer-core/src/command/outcome.rs", "zlayer-core/src/command/refusal.rs"
EVENT = "zlayer-core/src/events/record.rs"

#: Refusals of commands that no machine causes by joining.
OPERATORS_ONLY = {
    "token_exists",
    "token_not_found",
    "server_not_found",
    "revision_mismatch",
    "lock_held",
    "not_granted",
    "binding_ended",
    "lock_not_held",
    "invalid_ttl",
    "not_a_counter",
    "counter_overflow",
    # A server announces its levels once it is a member.
    "feature_level_too_low",
    "feature_level_not_spoken",
    "feature_level_held",
    "project_not_found",
    "project_in_use",
    "not_owner",
    "service_not_found",
    "job_not_found",
    "version_not_found",
    "service_busy",
    "superseded",
    "application_not_found",
    "volume_not_found",
    "volume_in_use",
    "secret_not_found",
    "secret_in_use",
    "not_assigned",
}


@pytest.mark.parametrize(
    ("path", "enum", "names"),
    [
        (REFUSAL, "Refusal", "refusals"),
        (COMMAND, "Command", "commands"),
        (EVENT, "EventKind", "events"),
        (EVENT, "EventClass", "event_classes"),
        (RECORD, "Reason", "reasons"),
    ],
)
def test_rust_has_the_names_that_are_written_down(path: str, enum: str, names: str) -> None:
    assert rust_names(path, enum) == NAMES[names]


def test_states_are_livenesses_and_draining() -> None:
    livenesses = [name.capitalize() for name in rust_names(RECORD, "Liveness")]
    assert set(NAMES["states"]) == {*livenesses, "Draining"}
    assert list(node_index.STATES) == NAMES["states"]


def test_every_refusal_has_a_class_of_its_own() -> None:
    assert list(REFUSALS) == NAMES["refusals"]
    assert len(set(REFUSALS.values())) == len(REFUSALS)
    assert all(kind is not Refused and issubclass(kind, Refused) for kind in REFUSALS.values())
    direct = {kind for kind in Refused.__subclasses__() if kind.__module__ == Refused.__module__}
    assert set(REFUSALS.values()) == direct


@pytest.mark.parametrize("code", NAMES["refusals"])
def test_a_refusal_is_raised_as_its_own_class(code: str) -> None:
    error = error_of({"code": code, "message": "why", "jti": "x"})
    assert type(error) is REFUSALS[code]
    assert isinstance(error, Refused)
    assert (str(error), error.code) == ("why", code)


def test_other_failures_map_to_their_classes_and_unknown_codes_to_refused() -> None:
    assert type(error_of({"code": "overloaded", "message": "x"})) is Overloaded
    assert type(error_of({"code": "stopped", "message": "x"})) is CoreStopped
    newer = error_of({"code": "of_a_newer_core", "message": "x"})
    assert isinstance(newer, Refused)
    assert newer.code == "of_a_newer_core"
    assert str(error_of({}))


@pytest.mark.parametrize("code", NAMES["refusals"])
def test_the_api_maps_each_refusal_to_a_client_error(code: str) -> None:
    problem = problem_of(REFUSALS[code]("why", code=code))
    assert 400 <= problem.status < 500
    assert problem.code == ("invalid_request" if code == "invalid" else code)


@pytest.mark.parametrize("code", sorted(set(NAMES["refusals"]) - OPERATORS_ONLY))
def test_enrolment_maps_each_refusal_to_a_known_status(code: str) -> None:
    answer = status_for(REFUSALS[code]("why", code=code))
    assert answer.code not in (grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN)
    assert answer.reason != "internal"


def test_the_reader_of_rust_sees_every_kind_of_variant() -> None:
    """Unit variants, those with fields, and nothing of their fields and comments."""
    assert rust_names(OUTCOME, "Outcome") == [
        "done",
        "redeemed",
        "identity_copied",
        "transitioned",
        "written",
        "updated",
        "deleted",
        "batch",
        "secret_written",
        "secrets_written",
        "locked",
        "queued",
        "released",
        "refused",
    ]
