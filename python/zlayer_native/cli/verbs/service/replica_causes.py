"""During `--wait`, reports why replicas fail: at once, and again if the wait fails.

A replica may fail and be restarted or replaced between two reads of its service. The count of
restarts and the list of former replicas still show that, and its log has the cause.
"""

import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple, cast

from zlayer_native.cli import output
from zlayer_native.cli.output.failures import FailureReport, explain_hint, output_key
from zlayer_native.cli.verbs.service.replica_log import Attempt, last_attempts
from zlayer_native.client.http.client import Api
from zlayer_native.model.services import rollout
from zlayer_native.model.text import cluster_clock
from zlayer_native.model.text.reasons import REPLICA_FAILURE, cause_first, reasons_in
from zlayer_native.model.workload.remedies import Remedy, remedy_for
from zlayer_native.replicas.status import NOT_LISTENING
lazy from zlayer_native.client.generated.documents import (
    FormerReplica,
    ReplicaView,
    Service,
    ServiceShown,
)

#: Maximum number of distinct causes that are shown during a wait.
_CAUSES_MAX = 5
#: Maximum number of logs that are searched for a past failure after each read of the service.
_LOGS_MAX = 3
#: Milliseconds for which a failing probe is a normal part of a start.
_STARTING_MS = 5000
#: Seconds of slack, for the delay between a change and the start of the wait, and for differences
#: between clocks.
_SLACK_SECS = 3


class _Failure(NamedTuple):
    replica: "ReplicaView | FormerReplica"
    detail: str
    output: Sequence[str]


class ReplicaCauses:
    """Prints each cause once on standard error, and builds the report for a wait that fails.

    Args:
        api: the API.
        name: name of the service.
        version: the version that is waited for.
        began: when the change was requested, by `time.monotonic`; by default just now. Failures
            that were over before then are not reported.
    """

    def __init__(self, api: Api, name: str, version: int, began: float | None = None) -> None:
        self._api = api
        self._name = name
        self._version = version
        self._began = (time.monotonic() if began is None else began) - _SLACK_SECS
        #: The declaration of the awaited version. It is saved here because after a rollback the
        #: service shows another version's.
        self._declared: Service | None = None
        #: The failures that were shown, by their detail.
        self._shown: dict[str, _Failure] = {}
        #: The fencing token and restart count of each replica that was already checked for past
        #: failures. The count is -1 for a replica that has ended.
        self._checked: set[tuple[int, int]] = set()
        #: Fencing tokens of the replicas that had already ended at the first read.
        self._first_former: set[int] | None = None
        self._progress: set[str] = set()
        self._last_line = ""
        #: The `output_key` of each output that was printed.
        self._printed: set[str] = set()
        #: The fixes that were printed.
        self._remedies: set[Remedy] = set()
        #: Whether a log has shown that the program exited by itself.
        self._has_exited = False

    def show_progress(self, progress: str) -> None:
        """Print a progress line, unless it repeats the previous one.

        Once a failure has been shown, no earlier line is repeated either, because a replica that
        keeps crashing cycles through the same states.
        """
        # Ignore the countdown to the next attempt when comparing lines.
        key = progress.partition(", tried again in ")[0]
        if key != self._last_line and not (self._shown and key in self._progress):
            self._progress.add(key)
            self._last_line = key
            output.note(progress)

    def show_new(self, service: ServiceShown) -> None:
        """Print the causes that were not known before."""
        if service["version"] == self._version:
            self._declared = service["spec"]
        if len(self._shown) >= _CAUSES_MAX:
            return
        for failure in self._failures(service):
            if failure.detail not in self._shown and len(self._shown) < _CAUSES_MAX:
                self._shown[failure.detail] = failure
                self._last_line = failure.detail
                cause, *reasons = reasons_in(_cause(failure))
                remedy = self._drop_repeated_remedy(self._remedy(cause, failure.output))
                lines = self._drop_repeated_output(failure.output)
                FailureReport(cause, failure.replica["name"], lines, reasons, remedy).print()

    def show_placement_fix(self, service: ServiceShown) -> None:
        """Print the fix for replicas that would wait for ever, unless it was printed before."""
        message = service["message"] or ""
        if service["pending"] and "no node can run it" in message:
            remedy = self._drop_repeated_remedy(remedy_for(message, (), service["spec"]))
            if remedy:
                output.note(f"fix: {remedy.text}")

    def show_remarks(self, service: ServiceShown) -> None:
        """Print what nodes say of healthy replicas, such as a limit that is not enforced."""
        for remark in rollout.remarks(service):
            output.note(remark)

    def led_by_cause(self, service: ServiceShown | None, lines: Sequence[str]) -> Sequence[str]:
        """Return `lines` with the latest failure of a replica added as the first line.

        That failure is the cause, and `lines` describe its consequences. Nothing is added if the
        first line already names a failure, or if none is known.
        """
        if REPLICA_FAILURE.search(lines[0]):
            return lines
        known = cause_first(service["message"] if service else None)[:1]
        known += [reasons_in(_cause(failure))[0] for failure in reversed(self._shown.values())]
        cause = next(filter(REPLICA_FAILURE.match, known), None)
        return lines if cause is None else [f"{self._name} failed: {cause}", *lines]

    def report(self, service: ServiceShown | None, lines: Sequence[str]) -> FailureReport:
        """Add the last output, a fix and the next command to the description of a failed wait.

        Output and fixes that were printed during the wait are not repeated.

        Args:
            service: the service; None if it has been removed.
            lines: the cause, and then the further reasons.
        """
        cause, *reasons = lines
        if service and service["version"] == self._version:
            self._declared = service["spec"]
        culprit = self._culprit(service, cause) if service else None
        detail = next((detail for detail in self._shown if reasons_in(detail)[0] in cause), None)
        shown = self._shown.get(detail or "")
        if shown and not (culprit and culprit.output):
            culprit = shown
        report = FailureReport(cause, reasons=reasons)
        remedy = self._remedy(cause, culprit.output if culprit else (), is_final=True)
        report.remedy = self._drop_repeated_remedy(remedy)
        is_above = shown and shown.output and shown is self._shown.get(self._last_line)
        if culprit and not is_above:
            report.writer = culprit.replica["name"]
            report.output = self._drop_repeated_output(culprit.output)
        if remedy:
            report.hint = explain_hint("service", remedy)
        elif service:
            report.hint = self._hint(service, culprit)
        return report

    def _remedy(self, cause: str, lines: Sequence[str], *, is_final: bool = False) -> Remedy | None:
        declared = self._declared or {}
        return remedy_for(cause, lines, declared, has_exited=self._has_exited, is_final=is_final)

    def _drop_repeated_remedy(self, remedy: Remedy | None) -> Remedy | None:
        """Return a fix that is about to be printed; None if the same was printed before."""
        if remedy is None or remedy in self._remedies:
            return None
        self._remedies.add(remedy)
        return remedy

    def _drop_repeated_output(self, lines: Sequence[str]) -> Sequence[str]:
        """Return output that is about to be printed; nothing if the same was printed before."""
        if (key := output_key(lines)) in self._printed:
            return ()
        self._printed.add(key)
        return lines

    def _attempts(self, replica: ReplicaView | FormerReplica) -> list[Attempt]:
        attempts = last_attempts(self._api, self._name, replica)
        self._has_exited |= any(attempt.end.startswith("exit code") for attempt in attempts)
        return attempts

    def _hint(self, service: ServiceShown, culprit: _Failure | None) -> str:
        name = self._name
        if culprit is not None and culprit.output:
            if any(replica["fence"] == culprit.replica["fence"] for replica in service["replicas"]):
                return f"`zlayerd service logs {name}` shows the whole output"
            return f"`zlayerd service logs {name} --previous` shows the whole output"
        if service["pending"]:
            return f"`zlayerd service ps {name} --why` gives the reason for each node"
        return f"`zlayerd service ps {name}` shows the replicas"

    def _culprit(self, service: ServiceShown, cause: str) -> _Failure | None:
        """Return the replica that a cause names, or else the last one of the version to fail."""
        unwell = [replica for replica in service["replicas"] if replica["state"] != "healthy"]
        restarted = [replica for replica in service["replicas"] if replica["restarts"]]
        candidates: list[ReplicaView | FormerReplica] = [*unwell, *restarted]
        candidates += [
            replica
            for replica in reversed(service["former"])
            if replica.get("stop_cause") in (None, "failed", "rollback")
        ]
        candidates = [replica for replica in candidates if replica["version"] == self._version]
        if named := REPLICA_FAILURE.search(cause):
            candidates.sort(key=lambda replica: not _is_named(replica, named[0]))
        elif service["pending"]:  # The cause is a lack of room, which no output explains.
            return None
        if not candidates:
            return None
        attempts = self._attempts(candidates[0])
        return _Failure(candidates[0], cause, _output_for(cause, attempts))

    def _failures(self, service: ServiceShown) -> Iterator[_Failure]:
        """Yield current failures whose cause is new, and failures since the last read."""
        troubled = rollout.unhealthy_replicas(service)
        for replica in troubled:
            is_starting = replica["state"] == "starting" and not replica["restarts"]
            if is_starting and (replica["since_ms_ago"] or 0) < _STARTING_MS:
                continue
            if (detail := replica["detail"]) not in self._shown and len(self._shown) < _CAUSES_MAX:
                attempts = self._attempts(replica)
                if not (detail.startswith(NOT_LISTENING) and _has_just_restarted(attempts)):
                    yield _Failure(replica, detail, _output_for(detail, attempts))
        if self._first_former is None:
            self._first_former = {replica["fence"] for replica in service["former"]}
        for past in self._unchecked_replicas(service)[:_LOGS_MAX]:
            self._checked.add(_key(past))
            if failure := self._past_failure(service, past):
                yield failure

    def _unchecked_replicas(self, service: ServiceShown) -> list[ReplicaView | FormerReplica]:
        """Return the replicas that may have failed since they were last looked at."""
        waited_ms = (time.monotonic() - self._began) * 1000
        replicas: list[ReplicaView | FormerReplica] = [
            *(item for item in reversed(service["former"]) if item.get("stop_cause") == "failed"),
            *(
                item
                for item in service["replicas"]
                if item["restarts"]
                and not (item["state"] == "healthy" and (item["since_ms_ago"] or 0) > waited_ms)
            ),
        ]
        return [
            replica
            for replica in replicas
            if replica["version"] == self._version and _key(replica) not in self._checked
        ]

    def _past_failure(
        self, service: ServiceShown, replica: ReplicaView | FormerReplica
    ) -> _Failure | None:
        """Return why a replica was restarted or replaced, unless that was before the change."""
        began_ms = (cluster_clock.now() - (time.monotonic() - self._began)) * 1000
        attempts = self._attempts(replica)
        if ended := next((attempt for attempt in attempts if attempt.end), None):
            return (
                _Failure(replica, ended.end, [*ended.output]) if ended.at_ms >= began_ms else None
            )
        if "restarts" in replica or (attempts and 0 < attempts[0].at_ms < began_ms):
            return None
        # It failed before its program started, or it was stopped for not becoming healthy.
        last_output = [*attempts[0].output] if attempts else []
        for reason in cause_first(service["message"])[:1]:
            if (named := REPLICA_FAILURE.match(reason)) and _is_named(replica, named[0]):
                detail = reason[named.end() :]
                is_shown = any(shown.startswith(detail) for shown in self._shown)
                return None if is_shown else _Failure(replica, detail, last_output)
        is_known = any(shown.replica["fence"] == replica["fence"] for shown in self._shown.values())
        if is_known or (not attempts and replica["fence"] in (self._first_former or ())):
            return None
        detail = (attempts and attempts[0].last_note) or "failed, and was replaced"
        return _Failure(replica, detail, last_output)


def _has_just_restarted(attempts: Sequence[Attempt]) -> bool:
    """Whether the log shows a recent restart. A replica's `since_ms_ago` spans its restarts."""
    return len(attempts) > 1 and cluster_clock.now() * 1000 - attempts[0].at_ms < _STARTING_MS


def _cause(failure: _Failure) -> str:
    return rollout.cause(failure.replica, failure.detail)


def _key(replica: ReplicaView | FormerReplica) -> tuple[int, int]:
    return replica["fence"], cast("int", replica.get("restarts", -1))


def _is_named(replica: ReplicaView | FormerReplica, prefix: str) -> bool:
    """Whether a text such as `web.0 on node w1: ` is about this replica."""
    is_slot = f".{replica['slot']} on " in prefix
    return is_slot and prefix.endswith(f" {replica['node_name']}: ")


def _output_for(cause: str, attempts: Sequence[Attempt]) -> list[str]:
    """Return the output of the attempt that ended with this cause, or else the newest output."""
    ended = (attempt for attempt in attempts if attempt.end and cause.endswith(attempt.end))
    written = (attempt for attempt in attempts if attempt.output)
    attempt = next(ended, None) or next(written, None)
    return [*attempt.output] if attempt else []
