"""What the core shows, with every field: documents for the tests' own cores."""

import time
from typing import Any

_ALARMS = {"Suspect": "degraded", "Unreachable": "down"}
_HEALTHS = {"Ready": "ok", "Draining": "stopped", "Left": "stopped", **_ALARMS}


def node_view(node_id: int, name: str, state: str = "Ready", **fields: Any) -> dict[str, Any]:
    """A node with every field that the API gives."""
    now_ms = int(time.time() * 1000)
    return {
        "id": node_id,
        "name": name,
        "role": "worker",
        "state": state,
        "reason": "session_opened",
        "detail": "",
        "since_ms": now_ms - 12_000,
        "enrolled_ms": now_ms - 7_500_000,
        "draining": state == "Draining",
        "drain": None,
        "verdict": {"health": _HEALTHS[state], "reason": "", "alarm": state in _ALARMS},
        "cordoned": False,
        "devices_in_use": [],
        "reserved": {"cpu_millicores": 0, "memory_bytes": 0, "devices": {}},
        "reserved_by_services": {"cpu_millicores": 0, "memory_bytes": 0, "devices": {}},
        "pinned_services": [],
        "volumes_in_use": [],
        "replicas": 0,
        "labels": {},
        "profile": {
            "os": "linux",
            "arch": "x86_64",
            "version": "0.1.0",
            "cpu_cores": 8,
            "memory_bytes": 16 << 30,
            "disk_bytes": 500 << 30,
        },
        "inventory": None,
        "ip": "127.0.0.1",
        "grants": [],
        "token_jti": "ab" * 16,
        "incarnation": "18446744073709551615",
        "certificate_not_after_ms": now_ms + 86_000_000,
        "connected": state in ("Ready", "Draining"),
        "address": "127.0.0.1:50000",
        "ttl_ms": 10_000,
        "next_beat_in_ms": 8_200,
        "lease_remaining_ms": 18_200,
        "last_beat_ago_ms": 1_800,
        "resources": {"cpu_millicores": 1500, "memory_bytes": 3 << 30, "disk_bytes": 60 << 30},
        **fields,
    }


def token_view(jti: str, **fields: Any) -> dict[str, Any]:
    """A token with every field that the API gives; it lives for an hour."""
    now_ms = int(time.time() * 1000)
    return {
        "jti": jti,
        "name": "",
        "created_ms": now_ms - 60_000,
        "expires_ms": now_ms + 3_540_000,
        "role": "worker",
        "uses_max": 3,
        "labels": {},
        "labels_allowed": [],
        "grants": [],
        "revoked": False,
        "use_count": 0,
        **fields,
    }


def server_view(
    server_id: int, silent_ms: int | None, *, voter: bool = True, **fields: Any
) -> dict[str, Any]:
    """A server as the leader sees it."""
    return {
        "id": server_id,
        "name": f"server-{server_id}",
        "raft_addr": f"10.0.0.{server_id}:3671",
        "api_addr": f"10.0.0.{server_id}:3669",
        "worker_addr": f"10.0.0.{server_id}:3670",
        "voter": voter,
        "role": "voter" if voter else "learner",
        "matched": 7,
        "lag": 0,
        "silent_ms": silent_ms,
        "refused": None,
        **fields,
    }


#: Class of the kinds of events that are not of the class `liveness`.
CLASS_OF = {
    **dict.fromkeys(("drain_started", "drain_stopped", "removed", "token_created"), "audit"),
    **dict.fromkeys(("enrolled", "server_joined"), "membership"),
}


def event_view(revision: int, kind: str = "joined", **fields: Any) -> dict[str, Any]:
    """An event with every field that the API gives."""
    return {
        "revision": revision,
        "at_ms": 1_795_578_079_000 + revision,
        "kind": kind,
        "node_id": 1000,
        "node_name": "w00",
        "service": "",
        "reason": "session_opened",
        "detail": "",
        "actor": "",
        "folded": 0,
        "class": CLASS_OF.get(kind, "liveness"),
        **fields,
    }


def status_view(**fields: Any) -> dict[str, Any]:
    """The status of a server that is alone and has no workers."""
    states = ("Ready", "Suspect", "Unreachable", "Draining", "Left")
    return {
        "cluster_id": "zl-test",
        "node_id": 1,
        "version": "0.1.0",
        "role": "leader",
        "term": 3,
        "leader": 1,
        "other_leaders": [],
        "consistency": "leader",
        "elections": 1,
        "peers": [],
        "uptime_ms": 7_500_000,
        "workers": dict.fromkeys((*states, "total", "connected"), 0),
        "ttl_ms": 10_000,
        "beats_per_second": 2,
        "max_heartbeats_per_second": 50,
        "revision": 0,
        "expiry_held": False,
        "clock": {"time_ms": 0, "agreed": True, "servers": []},
        "feature_level": {"level": 1, "held": False, "servers": []},
        "log": {
            "last_index": 7,
            "log_index": 7,
            "commit_index": 7,
            "bytes": 5000,
            "commit_p50_us": 400,
            "commit_p99_us": 1200,
            "commit_stages": {
                "commits": 6,
                "engine_us": 60,
                "log_us": 1800,
                "others_us": 600,
                "apply_us": 30,
                "hand_over_us": 90,
            },
            "fsync_p50_us": 300,
            "fsync_p99_us": 900,
        },
        "listen": "127.0.0.1:3670",
        **fields,
    }


def health_view(health: str = "ok", *alarms: str, **fields: Any) -> dict[str, Any]:
    """The health of a cluster of one server."""
    well = {"health": "ok", "reason": "", "alarm": False}
    return {
        "verdict": {"health": health, "reason": ", ".join(alarms), "alarm": bool(alarms)},
        "alarms": list(alarms),
        "findings": [],
        "omitted": {},
        "alarm_counts": {},
        "nodes": {},
        "servers": [{"kind": "server", "id": 1, "name": "one", "verdict": well}],
        "servers_answering": 1,
        "can_lose": 0,
        "by_leader": True,
        "is_leader_older": False,
        **fields,
    }
