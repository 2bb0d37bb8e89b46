"""Converts the guard's state of a replica into the status reported to the cluster."""

import re
import signal
from collections.abc import Mapping
from typing import Any

from zlayer_native.replicas.cause import cause_of
lazy from zlayer_native.model.generated.session import ReplicaStatus

#: Prefix of the detail when a replica is down because of its machine. For people; never parsed.
NODE_FAULT = "node fault: "

#: Maps the guard's names of limits to those in the service file.
_LIMITS = {"memory_bytes": "memory", "cpu_millis": "cpu"}
#: Milliseconds after a kill at which a task that is stuck in the kernel counts as a node fault.
_HELD_MS = 5000
#: Begins the detail of a starting replica whose port is still closed.
NOT_LISTENING = "waiting for the program to listen on"
#: A probe's error before the program has opened its port.
_REFUSED = re.compile(r"(\S+): .*Connection refused")


def status_of(state: Mapping[str, Any]) -> ReplicaStatus:
    """Return the status to report for a replica that is still assigned, from the guard's state."""
    if fault := state.get("start_fault") or _survivors_detail(state):
        # Report it like the backoff after a start that failed because of the machine.
        failure = {"reason": "machine", "detail": fault}
        state = {**state, "phase": "backoff", "cause": None, "exit": failure}
    stuck = detail_of(state) if "outcomes" in state and _is_stuck(state) else ""
    if "outcomes" in state:
        state = _without_task_activity(state)
    status: ReplicaStatus = {
        "fence": state["fence"],
        "state": _state(state),
        "restarts": state["restarts"],
        "detail": detail_of(state),
    }
    if stuck:
        status.update({"detail": f"{NODE_FAULT}{stuck}", "cause": "node"})
    elif _is_failing_probe(state):
        status["cause"] = "probe"
    elif status["detail"]:
        end = _described_exit(state)
        status["cause"] = "version" if end is None else cause_of(end)
    return status


def _is_stuck(state: Mapping[str, Any]) -> bool:
    is_waiting = state["phase"] == "killing" and any(letter == "D" for _, letter in state["left"])
    return bool(is_waiting and state["again_at"] - state["since"] >= _HELD_MS)


def _is_failing_probe(state: Mapping[str, Any]) -> bool:
    """Whether a replica is still healthy, although its last probe has failed."""
    is_healthy = state["phase"] == "running" and state["health"] == "healthy"
    return is_healthy and bool(state.get("health_detail")) and not state.get("is_unprobed")


def _survivors_detail(state: Mapping[str, Any]) -> str:
    if not state.get("is_survivor"):
        return ""
    pids = ", ".join(str(pid) for pid, _ in state["left"])
    return f"its guard has died; waiting for its killed processes to end: {pids}".rstrip(": ")


def _without_task_activity(lane: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the state of a job's replica as if it were a service's, ignoring its single tasks.

    How the tasks run and end is reported in their outcomes instead.
    """
    if lane["phase"] == "backoff":
        return lane
    if lane["phase"] != "ended":
        return {**lane, "phase": "running", "health": "healthy"}
    if lane["exit"] is not None and lane["exit"]["reason"] in ("fence", "port_taken", "machine"):
        return lane
    return {**lane, "exit": {"reason": "stopped"}}


def _described_exit(state: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the exit that `detail_of` describes, if it describes one."""
    phase = state["phase"]
    if phase == "running" or (phase in ("killing", "finishing") and state["left"]):
        return None
    end: Mapping[str, Any] | None = state.get("cause") or state["exit"]
    return end


def _state(state: Mapping[str, Any]) -> Any:
    phase = state["phase"]
    if phase == "ended":
        return "ended"
    if phase == "running":
        # Without a probe the guard reports no health, and a running replica counts as healthy.
        return state["health"] or "healthy"
    has_not_run = phase == "backoff" and state["exit"]["reason"] == "machine"
    return "starting" if phase == "starting" or has_not_run else "unhealthy"


def detail_of(state: Mapping[str, Any]) -> str:
    """Explain why a replica is down, unhealthy or not as declared; empty if it is fine."""
    phase = state["phase"]
    pids = ", ".join(str(pid) for pid, _ in state["left"])
    if phase == "running" and state["health"] in ("healthy", None):
        warnings = (
            _unenforced_warning(state["limits_missing"]),
            _loopback_warning(state, "warning: "),
        )
        unprobed = f"warning: {state['health_detail']}" if state.get("is_unprobed") else ""
        return "; ".join(filter(None, (unprobed, *warnings)))
    if phase == "running":
        detail = str(state["health_detail"] or "")
        if state["health"] == "unhealthy" or _REFUSED.match(detail):
            detail = _loopback_warning(state) or detail
        if state["health"] == "starting" and (refused := _REFUSED.match(detail)):
            return f"{NOT_LISTENING} {refused[1]}"
        return detail
    if phase == "killing" and pids:
        return f"processes that do not end: {pids}"
    if phase == "finishing" and pids:
        return f"its main process has ended; waiting for processes {pids}"
    cause = state.get("cause")
    if cause is not None:
        return "" if cause["reason"] == "stopped" else exit_text(cause)
    if (end := state["exit"]) is None:
        return ""
    if end["reason"] == "code" and end["code"] == 0 and state.get("outlived"):
        return f"{exit_text(end)}, and it left processes behind: keep the program in the foreground"
    return exit_text(end)


def _loopback_warning(state: Mapping[str, Any], prefix: str = "") -> str:
    # A port named `internal`, like that of the ingress, is meant for its own machine.
    names = (name for name in state.get("on_loopback", ()) if not (prefix and name == "internal"))
    if not (ports := ", ".join(names)):
        return ""
    return (
        f"{prefix}port {ports} is open on loopback alone, where other machines can't reach it:"
        " have the program listen on 0.0.0.0 or on ${REPLICA_ADDRESS}"
    )


def _unenforced_warning(missing: list[str]) -> str:
    if not missing:
        return ""
    names = ", ".join(_LIMITS.get(name, name) for name in missing)
    return f"hard limit not enforced ({names}): the node's guard has no cgroup v2 controller for it"


def exit_text(end: Mapping[str, Any]) -> str:
    """Describe the end of a run, such as `exit code 1`."""
    match end["reason"]:
        case "code":
            return f"exit code {end['code']}"
        case "signal":
            return f"killed by {_signal_name(end['signal'])}"
        case "oom":
            return "out of memory"
        case "probe":
            return f"unhealthy: {end['detail']}"
        case "fence":
            return "stopped: the worker's lease has ended"
        case "stopped":
            return "stopped"
        case "spawn":
            return f"could not start: {end['detail']}"
        case "machine":
            return f"{NODE_FAULT}{end['detail']}"
        case "port_taken":
            return f"port {end['port']} is in use by another process"
        case other:
            return str(other)


def _signal_name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"
