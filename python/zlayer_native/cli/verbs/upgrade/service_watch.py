"""Compares services with their last healthy state, to find what an upgrade has damaged."""

from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http import HTTPStatus

from zlayer_native.cli.verbs.upgrade.trial_service import is_trial
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_services
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.projects import local_name, project_of, shown
from zlayer_native.model.views.verdicts import verdict_of, verdict_text
lazy from zlayer_native.client.generated.documents import ReplicaView, ServiceShown, ServiceSummary

#: The causes of a replica's stop that no operator has asked for.
_UNREQUESTED_STOPS = ("failed", "node_lost", "node_unsuited", "replaced")
#: A replica that has restarted within this many milliseconds is expected to restart again.
_RECENT_MS = 10 * 60 * 1000
READS_AT_ONCE = 8


@dataclass(frozen=True)
class Damage:
    """Something that has become worse on a node. Unless it `is_final`, it may still pass."""

    node_id: int
    text: str
    is_final: bool = False


@dataclass(frozen=True)
class Suspects:
    """The nodes that can explain a change in a service.

    Attributes:
        upgraded: the nodes that run the wheel. They are blamed for their own replicas.
        absent: the other nodes that are not connected. They excuse their own replicas.
        server: a server that has just been upgraded. It is blamed for all remaining replicas.
    """

    upgraded: Collection[int] = ()
    absent: Collection[int] = ()
    server: int | None = None


class ServiceWatch:
    """The services of all projects. One that is unhealthy or being changed is not watched."""

    def __init__(self, api: Api) -> None:
        self._api = api.everywhere()
        self._healthy: dict[str, ServiceShown] = {}
        #: The fences of the replicas that were restarting before their node was upgraded.
        self._unstable: set[int] = set()

    def find_damage(self, suspects: Suspects) -> Damage | None:
        """Return the worst damage since the previous calls, and remember the healthy services."""
        names = [
            service["name"]
            for service in self.summaries()
            if _is_healthy(service) or service["name"] in self._healthy
        ]
        earlier, healthy, damages = self._healthy, {}, list[Damage]()
        for name, service in self._read(names):
            before = earlier.get(name)
            if before is None or _is_changed_by_owner(before, service):
                if _is_healthy(service):
                    healthy[name] = service
                    replicas = filter(_has_restarted_recently, service["replicas"])
                    self._unstable.update(replica["fence"] for replica in replicas)
            elif found := [*self._compare(name, before, service, suspects)]:
                healthy[name] = before
                damages += found
            elif _is_healthy(service):
                healthy[name] = service
            elif verdict_of(service)["health"] == "unknown":
                healthy[name] = before  # After a change of leader, workers take time to report.
        self._healthy = healthy
        return max(damages, key=lambda damage: damage.is_final, default=None)

    def forget(self) -> None:
        """Accept the present state of all services, after replicas were restarted on purpose."""
        self._healthy = {}

    def find_earlier_damage(
        self, upgraded: Collection[int], pending: Collection[int]
    ) -> Damage | None:
        """Return a service that fails on the `upgraded` nodes, and survives on `pending` ones."""
        names = [
            service["name"]
            for service in self.summaries()
            if verdict_of(service)["alarm"] and not _is_in_transition(service)
        ]
        for name, service in self._read(names):
            replicas = service["replicas"]
            on_upgraded = [replica for replica in replicas if replica["node_id"] in upgraded]
            others = [replica for replica in replicas if replica["node_id"] in pending]
            if not (on_upgraded and others) or any(map(_is_failing, others)):
                continue
            if all(map(_is_failing, on_upgraded)):
                text = f"service {shown(name)} fails there, and runs only on machines that have"
                return Damage(on_upgraded[0]["node_id"], f"{text} not been upgraded yet")
        return None

    def summaries(self) -> list[ServiceSummary]:
        """List the users' services, with qualified names."""
        services = list_services(self._api, all_projects=True)["items"]
        return [service for service in services if not is_trial(service["name"])]

    def _read(self, names: Sequence[str]) -> list[tuple[str, ServiceShown]]:
        def read(name: str) -> ServiceShown | None:
            try:
                return self._api.in_project(project_of(name)).services_show(local_name(name))
            except ApiError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
                return None

        with ThreadPoolExecutor(READS_AT_ONCE) as pool:
            services = zip(names, pool.map(read, names), strict=True)
            return [(name, service) for name, service in services if service is not None]

    def _compare(
        self, name: str, before: ServiceShown, service: ServiceShown, suspects: Suspects
    ) -> Iterator[Damage]:
        verdict = verdict_of(service)
        subject = f"service {shown(name)} was healthy, but"
        earlier = {replica["fence"]: replica for replica in before["replicas"]}
        for replica in service["replicas"]:
            old = earlier.pop(replica["fence"], None)
            restarts = replica["restarts"] - (old["restarts"] if old else 0)
            if restarts <= 0 or replica["fence"] in self._unstable:
                continue
            if replica["node_id"] in suspects.upgraded:
                text = f"{subject} {replica['name']} has restarted {times(restarts)}"
                yield Damage(replica["node_id"], _with_detail(text, replica), is_final=True)
            else:
                self._unstable.add(replica["fence"])
        for ended in earlier.values():
            if ended["node_id"] in suspects.upgraded and _stop_cause(service, ended["fence"]):
                text = f"{subject} {ended['name']} has ended"
                yield Damage(ended["node_id"], text, is_final=ended["fence"] not in self._unstable)
        if not verdict["alarm"] or (service["pending"] and not earlier):
            return  # A slot that never had a node, as on a new worker, is no loss.
        # If no replica looks wrong, the fault is in a network or a server.
        wrong = [
            replica
            for replica in service["replicas"]
            if replica["state"] != "healthy" or _has_restarted_recently(replica)
        ]
        nodes = [replica["node_id"] for replica in [*wrong, *earlier.values()]]
        nodes = nodes or [replica["node_id"] for replica in service["replicas"]]
        text = f"{subject} is now {verdict_text(verdict)}"
        if blamed := [node for node in nodes if node in suspects.upgraded]:
            yield Damage(blamed[0], text)
        elif suspects.server is not None and not any(node in suspects.absent for node in nodes):
            yield Damage(suspects.server, text)


def times(count: int) -> str:
    """Format how often something has happened."""
    return "once" if count == 1 else f"{count} times"


def _is_in_transition(service: ServiceSummary | ServiceShown) -> bool:
    return service["intent"] != "run" or service["phase"] in ("rolling", "rolling_back")


def _is_healthy(service: ServiceSummary | ServiceShown) -> bool:
    verdict = verdict_of(service)
    # Without an alarm, `failed` means that the service is fully serving after a rollback.
    return verdict["health"] in ("ok", "failed") and not verdict["alarm"]


def _is_changed_by_owner(before: ServiceShown, service: ServiceShown) -> bool:
    causes = (_stop_cause(service, replica["fence"]) for replica in before["replicas"])
    return (
        _is_in_transition(service)
        or service["version"] != before["version"]
        or (service["kind"] == "service" and service["wanted"] != before["wanted"])
        or any(cause and cause not in _UNREQUESTED_STOPS for cause in causes)
    )


def _stop_cause(service: ServiceShown, fence: int) -> str:
    """Return why a replica was stopped; empty if it was not, or if the cluster does not say."""
    for replica in service["replicas"]:
        if replica["fence"] == fence:
            return replica.get("stop_cause", "")
    causes = (old.get("stop_cause", "") for old in service["former"] if old["fence"] == fence)
    return next(causes, "")


def _has_restarted_recently(replica: ReplicaView) -> bool:
    return replica["restarts"] > 0 and (replica["since_ms_ago"] or 0) < _RECENT_MS


def _is_failing(replica: ReplicaView) -> bool:
    return replica["state"] in ("failed", "unhealthy") or _has_restarted_recently(replica)


def _with_detail(text: str, replica: ReplicaView) -> str:
    return f"{text}: {replica['detail']}" if replica["detail"] else text
