"""`zlayerd run` never reports success for output that it has lost, or hides a run that goes on."""

import signal
from unittest.mock import AsyncMock, Mock

import pytest

from tests.unit.model.jobs.fake_jobs import RUN
from zlayer_native.cli.verbs.inside.signals import Signalled
from zlayer_native.cli.verbs.job import attached
from zlayer_native.cli.verbs.job.submitting import Submitted
from zlayer_native.client.http.socket import Socket
from zlayer_native.errors import ApiError
from zlayer_native.system.processes import exits


def follow(monkeypatch, api, error):
    """Follow a run that succeeds, whose output can't be read because of an error."""
    parts = Mock(side_effect=error)
    ended = {"run": {"state": "succeeded"}, "failures": []}
    monkeypatch.setattr(attached, "parts", parts)
    monkeypatch.setattr(attached.waiting, "wait_for_end", Mock(return_value=ended))
    code = attached.AttachedRun(api, "many", count=200, label=False).follow(Mock())
    return code, parts.call_args.args[2]


def test_output_that_is_not_shown_gives_exit_code_3(monkeypatch, capsys):
    code, reader = follow(monkeypatch, Mock(), ApiError("too many", code="too_many_lanes"))
    assert code == exits.DEGRADED
    assert "output is no longer shown" in capsys.readouterr().err
    assert reader.position["since_ms"] > 0, "so that a rotated start counts as a gap"


def test_a_second_signal_during_the_cancellation_says_that_the_run_may_go_on(monkeypatch, capsys):
    api = Mock(jobs_cancel=Mock(side_effect=Signalled(signal.SIGINT)))
    with pytest.raises(Signalled):
        follow(monkeypatch, api, Signalled(signal.SIGINT))
    assert "zlayerd job cancel many" in capsys.readouterr().err


def test_a_caller_whose_token_is_revoked_learns_that_the_run_goes_on(monkeypatch):
    with pytest.raises(ApiError, match=r"(?s)revoked.*goes on.*`zlayerd job cancel many`"):
        follow(monkeypatch, Mock(), ApiError("revoked", status=401, code="unauthorized"))


def test_an_interactive_run_that_can_not_be_cancelled_is_said_to_go_on(monkeypatch):
    lane = {"state": "healthy", "slot": 0, "node_id": 1, "fence": 1}
    states = (
        job for job in [{"run": {**RUN, "state": "running", "ended_ms": None}, "lanes": [lane]}]
    )
    monkeypatch.setattr(attached.waiting, "states", Mock(return_value=states))
    monkeypatch.setattr(attached, "converse", Mock(side_effect=ApiError("it broke")))
    api = Mock(jobs_cancel=Mock(side_effect=ApiError("no answer")))
    api.within.return_value = api
    run = attached.InteractiveRun(api, "shell", Submitted(1, ""), has_input=True, has_terminal=True)
    with pytest.raises(ApiError, match=r"(?s)it broke.*zlayerd job cancel shell"):
        run.follow(Mock())


def last_part(text="", *, failed=False):
    """A part of the output of one task that has succeeded."""
    source = {"replica": "one.0", "node_name": "w"}
    lane = {"fence": 1, "position": 0, "end": 0, "ended": False, "failed": failed, "gap": False}
    return {
        "items": [{**source, "at_ms": 1, "stream": "stdout", "text": text}] if text else [],
        "errors": [{**source, "text": "its worker is not connected"}] if failed else [],
        **{"cursors": "", "replicas": [lane], "revision": 1, "more": False, "batches": 1},
        "run": {**RUN, "state": "succeeded", "count": 1},
    }


@pytest.mark.parametrize(
    ("parts", "patience", "code", "told"),
    [
        ([last_part(failed=True), last_part("late")], 600, exits.OK, "not connected"),
        ([last_part(failed=True)], 0, exits.DEGRADED, "not connected"),
    ],
)
def test_success_needs_all_of_the_output(monkeypatch, capsys, parts, patience, code, told):
    monkeypatch.setattr(attached, "_PATIENCE_SECS", patience)
    # A server without WebSockets.
    monkeypatch.setattr(Socket, "connect", AsyncMock(side_effect=ApiError("no", code="not_found")))
    api = Mock(get=Mock(side_effect=parts), timeout=1, project_query={})
    api.within.return_value = api
    assert attached.AttachedRun(api, "one", count=1, label=False).follow(Mock()) == code
    assert api.get.call_count == len(parts)
    assert told in capsys.readouterr().err


def test_a_run_that_succeeds_reports_a_limit_that_was_not_enforced(monkeypatch, capsys):
    part = last_part()
    part["run"]["notes"] = ["hard limit not enforced"]
    monkeypatch.setattr(attached, "parts", Mock(return_value=[part]))
    assert attached.AttachedRun(Mock(), "one", count=1, label=False).follow(Mock()) == exits.OK
    assert "one: hard limit not enforced" in capsys.readouterr().err
