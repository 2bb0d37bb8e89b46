"""Converts Compose's keys for replica count, placement, updates, resources and logs."""

import re
from typing import Literal

from zlayer_native.client.generated import documents as api
from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.keys import ADVICE
from zlayer_native.compose.program import milliseconds
from zlayer_native.model.scalars import labels, units
from zlayer_native.model.workload.volumes import may_hold_data

_CONSTRAINT = re.compile(r"node\.labels\.(\S+?) *(?:=(=)|(!=)) *(\S+)")
_LOG_SIZE = re.compile(r"(\d+) ?([kmg])b?", re.IGNORECASE)
_ON_FAILURE: dict[str, Literal["hold", "rollback"]] = {"pause": "hold", "rollback": "rollback"}
#: Minimum value of `logs.max_bytes`.
_LOG_BYTES_MIN = 128 << 10


def set_replicas(draft: Draft) -> None:
    """Carry over the number of replicas, and their placement."""
    counts = [draft.take("deploy.replicas"), draft.take("scale")]
    count = next((int(item) for item in counts if item is not None), 1)
    if draft.peek("deploy.mode") == "global" and not draft.is_job:
        draft.take("deploy.mode")
        draft.document["kind"] = "per_node"
    elif draft.is_job and count == 0:
        draft.note("deploy.replicas", "a job runs when it is applied; delete it if it should not")
    elif count != 1:
        draft.document["count" if draft.is_job else "replicas"] = count
    if draft.peek("deploy.mode") in ("replicated", "replicated-job"):
        draft.take("deploy.mode")
    if most := draft.take("deploy.placement.max_replicas_per_node"):
        draft.block("place")["max_per_node"] = most
    terms = []
    for constraint in draft.take("deploy.placement.constraints") or []:
        match = _CONSTRAINT.fullmatch(constraint)
        if match and labels.is_label_key(match[1]) and labels.is_label_value(match[4]):
            terms.append(f"{match[1]}{match[2] or match[3]}{match[4]}")
        else:
            text = f"{constraint} is left out: label the nodes, and use `select`"
            draft.note("deploy.placement.constraints", text)
    draft.document["select"] = ",".join(terms)


def set_update(draft: Draft) -> None:
    """Carry over `deploy.update_config`."""
    if draft.is_job:
        return
    update, key = draft.block("update"), "deploy.update_config"
    if parallel := draft.take(f"{key}.parallelism"):
        update["parallel"] = parallel
    elif parallel == 0:
        draft.note(f"{key}.parallelism", "0 is left out, so replicas are replaced one at a time")
    if order := draft.take(f"{key}.order"):
        update["order"] = order.replace("-", "_")
    if monitor := draft.take(f"{key}.monitor"):
        update["healthy_for"] = units.duration_text(milliseconds(monitor))
    if action := _ON_FAILURE.get(draft.peek(f"{key}.failure_action")):
        draft.take(f"{key}.failure_action")
        update["on_failure"] = action


def prevent_overlap(draft: Draft) -> None:
    """Keep a replica and its replacement from writing to one folder at the same time.

    The cluster does not prevent that for a shared volume, or on a lost node. Call this function
    after the mounts have been converted.
    """
    writable = [item for item in draft.block("volumes").values() if not item.get("read_only")]
    is_on_host = any("host" in item and may_hold_data(item["host"]) for item in writable)
    if draft.is_job or not (is_on_host or any(item.get("shared") for item in writable)):
        return
    if draft.block("update").get("order") == "start_first":
        advice = "if two versions may write there at once, set `update.order: start_first`"
        text = f"it writes to a volume, so the old replica stops first: {advice}"
        draft.note("deploy.update_config.order", text)
    draft.block("update")["order"] = "stop_first"
    if is_on_host and "kind" not in draft.document and draft.document.get("replicas", 1) <= 1:
        # A lost node may still be writing, and the path may be on a network file system.
        draft.block("disconnect")["replace"] = False


def set_resources(draft: Draft) -> None:
    """Convert Compose's limits, reservations and GPUs to `resources`.

    Compose has separate limits and reservations, but `resources` has one amount for both.
    """

    def amounts(block: str, cpu_key: str, memory_key: str) -> api.Resources:
        cpus = [draft.take(f"deploy.resources.{block}.cpus"), draft.take(cpu_key)]
        sizes = [draft.take(f"deploy.resources.{block}.memory"), draft.take(memory_key)]
        cpu, size = (max(float(item or 0) for item in both) for both in (cpus, sizes))
        resources: api.Resources = {"cpu": units.number(round(cpu * 1000))} if cpu else {}
        if size:
            resources["memory"] = units.size_text(int(size))
        return resources

    reservation_keys = [
        key for key in ("mem_reservation", "deploy.resources.reservations") if draft.peek(key)
    ]
    limits = amounts("limits", "cpus", "mem_limit")
    reserved = amounts("reservations", "", "mem_reservation")
    draft.block("resources").update({**limits, "limit": "hard"} if limits else reserved)
    pids = max(int(draft.take(key) or 0) for key in ("deploy.resources.limits.pids", "pids_limit"))
    if pids > 0:  # -1 means no limit.
        draft.block("resources")["pids"] = pids
    if limits and not reserved.items() <= limits.items():
        for key in reservation_keys:
            draft.note(key, "only the limits are reserved, in place of its CPU and memory")
    for key in ("gpus", "deploy.resources.reservations.devices"):
        requests: list[schema.DeviceRequest] = draft.take(key) or []
        for request in requests:
            if key != "gpus" and "gpu" not in request.get("capabilities", ()):
                draft.note(key, "a device whose `capabilities` lack `gpu` is left out")
                continue
            count = len(request.get("device_ids", ())) or request.get("count", -1)
            draft.block("resources").setdefault("devices", {"gpu": 0})["gpu"] += max(count, 1)
            if request.get("options") or request.get("driver", "nvidia") != "nvidia":
                draft.note(key, "the `driver` and `options` of a GPU are left out")
            if {*request.get("capabilities", ())} - {"gpu"}:
                draft.note(key, "the other `capabilities` of a GPU are left out")
            if request.get("device_ids"):
                draft.note(key, "`device_ids` is left out; the cluster chooses the GPUs")
            elif count < 1:
                advice = "set `resources.devices.gpu`"
                draft.note(key, f"without a `count`, it gets one GPU and not all: {advice}")


def set_logs(draft: Draft) -> None:
    """Carry over the size of the logs that Docker keeps in files."""
    if draft.peek("logging.driver") not in (None, "json-file", "local"):
        return
    draft.take("logging.driver")
    if size := _LOG_SIZE.fullmatch(draft.peek("logging.options.max-size") or ""):
        draft.take("logging.options.max-size")
        count = int(size[1]) << {"k": 10, "m": 20, "g": 30}[size[2].lower()]
        draft.block("logs")["max_bytes"] = units.size_text(max(count, _LOG_BYTES_MIN))
        if count < _LOG_BYTES_MIN:
            draft.note("logging.options.max-size", f"raised to {units.size_text(_LOG_BYTES_MIN)}")
    if (draft.peek("logging.options.max-file") or "").isdigit():
        draft.block("logs")["files"] = int(draft.take("logging.options.max-file"))
    for option in draft.take("logging.options") or {}:
        draft.note(f"logging.options.{option}", f"left out; {ADVICE['logging.options']}")
