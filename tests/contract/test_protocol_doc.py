"""The tables of docs/protocol.md equal the code: reasons, limits, the native client's times."""

import re
from math import prod
from pathlib import Path

import grpc
import pytest

from tests.contract.refusals import REFUSAL, statuses
from zlayer_native.enrollment.reasons import PASSING, Reason
from zlayer_native.identity import proof
from zlayer_native.identity.certificate import CERTIFICATE_BYTES_MAX
from zlayer_native.identity.csr import CSR_BYTES_MAX
from zlayer_native.identity.token import TOKEN_CHARACTERS_MAX
from zlayer_native.identity.validity import BACKDATE
from zlayer_native.model.limits import REQUEST_BYTES_MAX, TRANSACTION_BYTES_MAX
from zlayer_native.model.scalars.labels import LABELS_MAX
from zlayer_native.node.admission import node_proof, serve
from zlayer_native.node.admission.service import MESSAGE_BYTES_MAX, EnrollmentPolicy
from zlayer_native.node.config.worker_limits import WorkerLimits

ROOT = Path(__file__).parents[2]
DOC = ROOT / "docs" / "protocol.md"
RUST = ROOT / "rust"

#: Factors to milliseconds or bytes.
UNITS = {
    "": 1,
    "ms": 1,
    "s": 1000,
    "min": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "KiB": 1024,
    "MiB": 1024**2,
}
#: Limits of a server that no client can notice.
NOT_OF_CLIENTS = {"threads", "commands_max"}


def table(name: str) -> list[list[str]]:
    """The rows of the table after this marker, without its head; cells without back-ticks."""
    text = DOC.read_text(encoding="utf-8").partition(f"<!-- table: {name} -->\n")[2]
    lines = text.partition("\n\n")[0].splitlines()
    assert len(lines) > 2, f"no table {name}"
    rows = [[cell.strip().strip("`") for cell in line.split("|")[1:-1]] for line in lines[2:]]
    assert len({row[0] for row in rows}) == len(rows), "a name occurs twice"
    return rows


def amount(text: str) -> int:
    """`16 KiB` in bytes, `5 s` in milliseconds, `20,000` as it is."""
    number, _, unit = text.replace(",", "").partition(" ")
    return int(number) * UNITS[unit]


def amounts(name: str) -> dict[str, int]:
    return {row[0]: amount(row[1]) for row in table(name)}


def rust_default(file: str, kind: str) -> dict[str, int]:
    """The numbers of `impl Default for` a type."""
    text = (RUST / file).read_text(encoding="utf-8")
    body = text.partition(f"impl Default for {kind} {{")[2].partition("\n}")[0]
    found = {
        name: prod(int(factor) for factor in value.replace("_", "").split("*"))
        for name, value in re.findall(r"(\w+): ([\d_ *]+),", body)
    }
    assert len(found) > 5
    return found


def rust_constant(file: str, name: str) -> int:
    text = (RUST / file).read_text(encoding="utf-8")
    found = re.search(rf"const {name}: u64 = ([\d_]+);", text)
    assert found, name
    return int(found[1].replace("_", ""))


def session_arms(function: str, values: str) -> dict[str, str]:
    """Reason to what a function of `refusal.rs` matches it to."""
    text = REFUSAL.read_text(encoding="utf-8")
    names = dict(re.findall(r'Self::(\w+) => "([a-z_]+)",', text))
    body = text.partition(f"const fn {function}(self)")[2].partition("\n    }\n")[0]
    arms = {
        names[kind]: value
        for kinds, value in re.findall(rf"((?:Self::\w+[\s|]*)+) => [{{\s]*{values}", body)
        for kind in re.findall(r"Self::(\w+)", kinds)
    }
    assert set(arms) == set(names.values())
    return arms


def session_codes() -> dict[str, str]:
    """Reason to gRPC code in `refusal.rs`."""
    codes = session_arms("code", r"Code::(\w+)")
    return {reason: snake(code).upper() for reason, code in codes.items()}


def session_hints() -> dict[str, str]:
    """Reason to the wait before a retry in `refusal.rs`, milliseconds; empty where it is final."""
    text = REFUSAL.read_text(encoding="utf-8")
    soon = re.search(r"const RETRY_SOON_MS: u64 = ([\d_]+);", text)
    assert soon
    hints = {"None": "", "Some(0)": "0", "Some(RETRY_SOON_MS)": soon[1].replace("_", "")}
    arms = session_arms("retry_after_ms", r"(None|Some\(\w+\))")
    return {reason: hints[wait] for reason, wait in arms.items()}


def snake(name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name)


def call_statuses() -> dict[str, tuple[str, str]]:
    """Reason to code and wait of calls on locks and values, in `call_refusal.rs`."""
    text = (RUST / "zlayer-client/src/call_refusal.rs").read_text(encoding="utf-8")
    refusals = text.partition("fn code_and_retry_delay(")[2].partition("\n}\n")[0]
    (other,) = re.findall(r"_ => \(Code::(\w+), None\)", refusals)
    # Those that calls meet without an arm of their own.
    found = dict.fromkeys(
        (
            "binding_ended",
            "lock_not_held",
            "limit_reached",
            "revision_mismatch",
            "not_a_counter",
            "counter_overflow",
        ),
        (other, ""),
    )
    for kinds, code, wait in re.findall(
        r"((?:Refusal::\w+ \{ \.\. \}[\s|]*)+)=> \{?\s*\(Code::(\w+), (None|Some)", refusals
    ):
        for kind in re.findall(r"Refusal::(\w+)", kinds):
            found[snake(kind).lower()] = (code, "1000" if wait == "Some" else "")
    errors = text.partition("fn status_from_error(")[2].partition("\n}\n")[0]
    for reason, code in re.findall(r'\("(\w+)", Code::(\w+)\)', errors):
        found[reason] = (code, "" if code == "Internal" else "1000")
    return {reason: (snake(code).upper(), wait) for reason, (code, wait) in found.items()}


CALLS = call_statuses()


def join_codes() -> dict[str, str]:
    """Reason to gRPC code in `status_for`; InvalidRequest passes any other reason on."""
    codes = {status.reason.value: status.code.name for status in statuses()}
    passed_on = set(Reason) - set(codes) - set(session_codes()) - (set(CALLS) - {Reason.INVALID})
    return codes | dict.fromkeys(passed_on, grpc.StatusCode.INVALID_ARGUMENT.name)


REASONS = {row[0]: row[1:] for row in table("reasons")}


def test_every_reason_is_in_the_table_and_no_other() -> None:
    assert set(REASONS) == set(Reason)


@pytest.mark.parametrize("reason", REASONS)
def test_a_reason_is_as_the_code_has_it(reason: str) -> None:
    where, code, final, hint, advice = REASONS[reason]
    join, session = join_codes(), session_codes()
    assert (
        where
        == {
            (True, True): "both",
            (True, False): "join",
            (False, True): "server",
        }[reason in join, reason in session or reason in CALLS]
    )
    calls = {reason: code for reason, (code, _) in CALLS.items()}
    assert {codes[reason] for codes in (join, session, calls) if reason in codes} == {code}
    assert final == ("passes" if reason in PASSING else "final")
    assert bool(hint) == (final == "passes")
    hints = {str(s.retry_after_ms or "") for s in statuses() if s.reason == reason}
    hints |= {session_hints()[reason]} if reason in session else set()
    hints |= {CALLS[reason][1]} if reason in CALLS else set()
    assert ({"computed"} if reason == Reason.RATE_LIMITED else hints or {""}) == {hint}
    assert advice


def test_the_limits_are_those_of_the_code() -> None:
    server = rust_default("zlayer-requests/src/options.rs", "ServerLimits") | {
        "message_bytes_max": REQUEST_BYTES_MAX
    }
    policy = EnrollmentPolicy()
    options = dict(serve._OPTIONS)
    server["transaction_bytes_max"] = TRANSACTION_BYTES_MAX
    enrolment = {
        "join_message_bytes_max": MESSAGE_BYTES_MAX,
        "join_streams_max": options["grpc.max_concurrent_streams"],
        "join_calls_max": policy.in_flight_max,
        "join_calls_per_second": policy.requests_per_second,
        "renewals_burst_per_node": node_proof.NODE_BURST,
        "token_characters_max": TOKEN_CHARACTERS_MAX,
        "csr_bytes_max": CSR_BYTES_MAX,
        "certificate_bytes_max": CERTIFICATE_BYTES_MAX,
        "labels_max": LABELS_MAX,
        "nonce_valid_ms": proof.NONCE_SECS * 1000,
        "renewal_window_ms": policy.renewal_grace.total_seconds() * 1000,
        "certificate_life_ms": policy.certificate_life.total_seconds() * 1000,
        "certificate_backdate_ms": BACKDATE.total_seconds() * 1000,
    }
    known = {name: n for name, n in server.items() if name not in NOT_OF_CLIENTS} | enrolment
    assert amounts("limits") == known


def test_an_operators_limits_have_the_same_defaults() -> None:
    limits = amounts("limits")
    assert WorkerLimits().model_dump() == {name: limits[name] for name in WorkerLimits.model_fields}


def test_a_clients_times_are_those_of_the_native_one() -> None:
    timing = rust_default("zlayer-client/src/session/options.rs", "Timing")
    session = {
        "dial_min_ms": rust_constant(
            "zlayer-client/src/session/protocol/dialling.rs", "DIAL_MIN_MS"
        ),
        "beat_min_ms": rust_constant(
            "zlayer-client/src/session/protocol/primary.rs", "BEAT_MIN_MS"
        ),
        "abandoned_hello_ms": rust_constant(
            "zlayer-client/src/session/protocol/dialling.rs", "ABANDONED_HELLO_MS"
        ),
    }
    assert amounts("client times") == timing | session
