"""Services as the core shows them, and the rules of the core that callers can notice."""

import json
from typing import Any

from zlayer_native.errors import NoLeader, RevisionMismatch, ServiceNotFound, VersionNotFound

REASON = {
    "reason": "memory",
    "nodes": 3,
    "text": "memory: wants 8 GiB, free 3.1 GiB",
    "node_id": 1003,
    "node_name": "w03",
}


def replica_view(service: str, slot: int, **fields: Any) -> dict[str, Any]:
    """A replica with every field that the core gives."""
    return {
        "name": f"{service}.{slot}",
        "slot": slot,
        "fence": 40 + slot,
        "version": 1,
        "node_id": 1000 + slot,
        "node_name": f"w{slot:02}",
        "state": "healthy",
        "since_ms_ago": 61_000,
        "restarts": 0,
        "detail": "",
        "ports": {"http": 20_001},
        "address": f"10.0.0.{10 + slot}",
        "is_endpoint": True,
        **fields,
    }


def former_view(service: str, slot: int) -> dict[str, Any]:
    """A replica that has ended, with every field that the core gives."""
    node = {"node_id": 1009, "node_name": "w09"}
    return {"name": f"{service}.{slot}", "slot": slot, "fence": 20 + slot, "version": 1, **node}


def _is_done(view: dict[str, Any]) -> bool:
    if view["intent"] != "run":
        return view["intent"] == "stop" and not view["running"]
    is_short = view["ready"] < view["wanted"] or view["pending"] or view.get("moving")
    return view["phase"] in ("done", "rolled_back") and not is_short


class FakeServices:
    """Answers the requests of `_bridge.generated.services`."""

    def __init__(self) -> None:
        self.views: dict[str, dict[str, Any]] = {}
        self.specs: dict[str, dict[int, Any]] = {}
        #: Changes that were asked for.
        self.changes: list[dict[str, Any]] = []
        #: What further reads of a service find changed, in order.
        self.progress: list[dict[str, Any]] = []
        #: Whether `progress` begins only with the first change that is no dry run.
        self.waits_for_change = False
        #: Whether a watch begins with all services, as requests for endpoints need it.
        self.lists_replicas = False
        self.notes: list[str] = []
        #: Output of replicas by slot: time, stream and text of each record.
        self.output: dict[int, list[tuple[int, str, str]]] = {}
        #: Fields in which replicas differ from a healthy one, by slot.
        self.replicas: dict[int, dict[str, Any]] = {}
        #: Slots whose last replica has ended.
        self.former: list[int] = []
        #: Further fields of those replicas.
        self.former_fields: dict[str, Any] = {}
        #: Slots whose workers have no session.
        self.silent: set[int] = set()
        #: What a part of a cut network had declared.
        self.superseded: dict[str, Any] | None = None
        self.revision = 0
        #: How often a service was read.
        self.reads = 0

    def add(self, name: str, spec: dict[str, Any] | None = None, **fields: Any) -> None:
        """A service whose two replicas are ready."""
        self.revision += 1
        self.views[name] = {
            "name": name,
            "kind": "service",
            "intent": "run",
            "wanted": 2,
            "ready": 2,
            "running": 2,
            "pending": 0,
            "version": 1,
            "phase": "done",
            "paused": False,
            "rollback_to": None,
            "revision": self.revision,
            "message": None,
            **fields,
        }
        self.specs[name] = {1: spec or {"run": {"exec": ["web"]}}}

    @property
    def is_changed(self) -> bool:
        return not all(change["dry_run"] for change in self.changes)

    def ask(self, request: dict[str, Any]) -> Any:
        request = json.loads(json.dumps(request))
        if "read_logs" in request:
            return self._read_logs(**request["read_logs"])
        if "services" in request:
            after, limit = request["services"]["after"], request["services"]["limit"]
            found = [view for name, view in sorted(self.views.items()) if name > after]
            return {"items": found[:limit], "revision": self.revision}
        if "service" in request:
            return self._show(**request["service"])
        change = {**request["change_service"]}
        change.pop("submission", None)  # It has a random id, and nothing overlaps here.
        self.changes.append(change)
        return self._change(**change)

    def news(self, after: dict[str, int]) -> dict[str, Any]:
        """One change after each read while `progress` lasts; else the watch asks again later."""
        if self.lists_replicas and not after["table"]:
            return self._listing()
        if not self.progress or after["change"] == self.reads:
            raise NoLeader("nothing has changed")
        item = {"service": {"version": self.reads, "wanted": 2, "ready": 1, "phase": "rolling"}}
        changes = [{"service": name, "fence": 0, "item": item} for name in self.views]
        position = {**after, "change": self.reads}
        return {"changes": changes, "position": position, "reset": False, "more": False}

    def _listing(self) -> dict[str, Any]:
        """All services, each with one replica."""
        summary = {"service": {"version": 1, "wanted": 1, "ready": 1, "phase": "done"}}
        changes = [
            {"service": name, "fence": fence, "item": item}
            for name in self.views
            for fence, item in ((0, summary), (40, {"replica": replica_view(name, 0)}))
        ]
        position = {"table": 1, "change": self.reads, "begin": 0}
        return {"changes": changes, "position": position, "reset": True, "more": False}

    def _read_logs(self, slot: int, fence: int, cursor: int, **_: Any) -> Any:
        if slot in self.silent:
            return None
        records = [
            {"at_ms": at_ms, "stream": stream, "text": text}
            for at_ms, stream, text in self.output.get(slot, [])[cursor:]
        ]
        end = len(self.output.get(slot, []))
        found = {"fence": fence, "next": end, "skipped": 0, "ended": False, "error": ""}
        return {**found, "records": records}

    def _show(self, name: str, why: bool) -> dict[str, Any]:
        view = self._view(name)
        self.reads += 1
        if self.progress and (self.is_changed or not self.waits_for_change):
            view.update(self.progress.pop(0))
        node = {"node_id": 1003, "node_name": "w03", "reason": "memory", "text": REASON["text"]}
        return {
            "done_in_ms": 0 if _is_done(view) else None,
            **view,
            "spec": self.specs[name][view["version"]],
            "versions": [{"version": 1, "at_ms": 1_795_578_079_000, "by": "anna"}],
            "replicas": [
                replica_view(name, slot, **self.replicas.get(slot, {}))
                for slot in range(view["running"])
            ],
            "former": [former_view(name, slot) | self.former_fields for slot in self.former],
            "waits": [view["message"]] if view["message"] else [],
            "changes_waiting": 0,
            "superseded": self.superseded,
            "reasons": [REASON] if view["pending"] else [],
            "nodes": [node] if why else [],
        }

    def _change(
        self, name: str, verb: Any, actor: str, dry_run: bool, if_revision: int | None
    ) -> dict[str, Any]:
        assert actor
        kind, given = (verb, {}) if isinstance(verb, str) else next(iter(verb.items()))
        is_new = name not in self.views
        before = 0 if is_new else self.views[name]["revision"]
        if if_revision not in (None, before):
            raise RevisionMismatch(f"{name} has revision {before}", code="revision_mismatch")
        if kind != "apply":
            self._view(name)
        answer = {
            "name": name,
            "revision": before,
            "version": 1 if is_new else self.views[name]["version"],
            "wanted": given.get("replicas") or (1 if is_new else self.views[name]["wanted"]),
            "is_new": is_new,
            "start": 1,
            "stop": 0,
            "move": 0,
            "pending": 1,
            "reasons": [REASON],
            "notes": self.notes,
        }
        if not dry_run:
            self._carry_out(name, kind, given, answer)
        return answer

    def _carry_out(self, name: str, kind: str, given: Any, answer: dict[str, Any]) -> None:
        if answer["is_new"]:
            self.add(name, given["spec"], wanted=answer["wanted"])
        view = self.views[name]
        match kind:
            case "apply":
                version = view["version"] + (given["spec"] != self.specs[name][view["version"]])
                self.specs[name][version] = given["spec"]
                view.update(version=version, wanted=answer["wanted"])
            case "scale":
                view["wanted"] = given["replicas"]
            case "scale_by":
                view["wanted"] += given["by"]
            case "stop" | "start":
                view["intent"] = {"stop": "stop", "start": "run"}[kind]
            case "pause" | "resume":
                view["paused"] = kind == "pause"
            case "roll_back":
                if given["to"] not in (None, *self.specs[name]):
                    raise VersionNotFound(f"no version {given['to']}", code="version_not_found")
            case "remove":
                del self.views[name]
        self.revision += 1
        view["revision"] = self.revision
        answer.update(revision=self.revision, version=view["version"], wanted=view["wanted"])

    def _view(self, name: str) -> dict[str, Any]:
        if name not in self.views:
            raise ServiceNotFound(f"there is no service {name}", code="service_not_found")
        return self.views[name]
