"""The stored services and jobs that the new version runs under another account, or refuses."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from typing import Any, TypedDict

from zlayer_native.cli.verbs.upgrade.service_watch import READS_AT_ONCE, ServiceWatch
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_jobs
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.model.scalars.projects import DEFAULT, local_name, project_of, shown
lazy from zlayer_native.model.applications.stored import stored_refusals

#: The feature level from which each project runs under its own account.
_ACCOUNTS_LEVEL = 10


class WorkOnHost(TypedDict):
    """What a service or job needs from the account that it runs as."""

    #: Such as `service vision/web`.
    name: str
    project: str
    #: The project's uid; None if the servers are too old to tell it.
    uid: int | None
    #: Whether it names a `user` or has an image, and so keeps its account.
    has_user: bool
    #: Its `workdir` and its volumes of the host, each with whether it may write there.
    paths: dict[str, bool]


class StoredWork:
    """The declarations of all services, and of the jobs that can run again."""

    def __init__(self, api: Api) -> None:
        self._api = api = api.everywhere()
        names = [("service", service["name"]) for service in ServiceWatch(api).summaries()]
        jobs = list_jobs(api, all_projects=True)["items"]
        names += [
            ("job", job["name"]) for job in jobs if job["active_runs"] or not job["temporary"]
        ]
        with ThreadPoolExecutor(READS_AT_ONCE) as pool:
            specs = pool.map(lambda pair: self._read(*pair), names)
            self._specs = {pair: spec for pair, spec in zip(names, specs, strict=True) if spec}

    def _read(self, kind: str, name: str) -> Mapping[str, Any] | None:
        api = self._api.in_project(project_of(name))
        try:
            if kind == "job":
                return api.jobs_show(local_name(name))["spec"]
            return api.services_show(local_name(name))["spec"]
        except ApiError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def refusals(self) -> Iterator[str]:
        """Yield a sentence for each reason why this version would refuse a stored declaration."""
        for (kind, name), spec in self._specs.items():
            try:
                reasons = stored_refusals(spec)
            except ConfigError as error:
                reasons = str(error).splitlines()
            for reason in reasons:
                yield f"{kind} {shown(name)} keeps running, but its next apply is refused: {reason}"

    def on_hosts(self, level: int) -> list[WorkOnHost]:
        """Return the work that gets its project's account when the feature level rises."""
        if level >= _ACCOUNTS_LEVEL:
            return []
        uids = {item["name"]: item.get("uid") for item in self._api.projects_index()["items"]}
        return [
            {
                "name": f"{kind} {shown(name)}",
                "project": project_of(name),
                "uid": uids.get(project_of(name)),
                "has_user": bool(spec.get("user") or spec.get("image")),
                "paths": _host_paths(spec),
            }
            for (kind, name), spec in self._specs.items()
        ]


def describe_switch(work: WorkOnHost) -> str:
    """Name the uid that must be able to use a service's or job's paths; empty if it has none."""
    if work["has_user"] or not (work["paths"] and work["uid"]):
        return ""
    where = " on root nodes without services.user" if work["project"] == DEFAULT else ""
    return (
        f"from its next start, {work['name']} runs as uid {work['uid']}{where}, which must be able"
        f" to use {', '.join(work['paths'])}"
    )


def _host_paths(spec: Mapping[str, Any]) -> dict[str, bool]:
    volumes = spec.get("volumes", {}).values()
    paths = {
        volume["host"]: not volume.get("read_only") for volume in volumes if volume.get("host")
    }
    return {spec["workdir"]: True, **paths} if spec.get("workdir") else paths
