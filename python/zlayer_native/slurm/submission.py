"""Creates the job of a batch script. Its name is its number, as Slurm's users know it."""

import base64
import contextlib
import os
import re

from zlayer_native.client.following.read_backend import key_of
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.errors import ApiError, ConfigError, Unreachable
from zlayer_native.model.jobs.queue import SBATCH_LAUNCHER
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.slurm import launching
from zlayer_native.slurm.facts import written_facts
from zlayer_native.slurm.needs import needs
from zlayer_native.slurm.placement import DEFAULT_PARTITION, depends_on_nodes, placement
from zlayer_native.slurm.request import Request
from zlayer_native.slurm.workdir import without_users_links
lazy from zlayer_native.client.generated.documents import (
    Job,
    JobChanged,
    NewSecret,
    Node,
    Resources,
)

#: How long an ended job and its variables are kept: over a weekend, or one hour if the submitter
#: waits for it.
_KEEP_FOR, _KEEP_AWAITED_FOR = "3d", "1h"
#: Maximum job numbers to try, if existing jobs already have them as names.
_TRIES_MAX = 100
#: The key in the key-value store whose revisions serve as job numbers.
_COUNTER = "sbatch.last-job"
_MEMORY_OVER_QUOTA = re.compile(r"can never fit the quota of [^:]+: memory:")


class Submission:
    """Submits one batch script to a cluster.

    Raises:
        ConfigError: the cluster lacks what an option names.
        ApiError: a request has failed.
    """

    def __init__(self, api: Api, request: Request) -> None:
        self._api, self._request = api, request
        self._new_secrets: list[str] = []
        self._caller = api.sign_in_whoami()
        self._placed = placement(request, self._nodes())
        requeuing: Job = {"requeue_on": [launching.REQUEUE_CODE]}
        if "no-requeue" in request.given:
            requeuing = {"requeue": False}
        self._plan = request.packed_plan()
        label = re.sub(r"[^\w.-]", "_", request.name)
        self._job: Job = {
            # The last word is only for people who read the queue or a list of processes.
            "exec": [*SBATCH_LAUNCHER, label],
            "files": {"sbatch": {"text": ""}},  # A placeholder until the secrets are stored.
            "env": written_facts(request.facts),
            **requeuing,
            "temporary": True,
            "keep_for": _KEEP_AWAITED_FOR if "wait" in request.given else _KEEP_FOR,
            **request.keys,
            "place": self._placed.place,
            **needs(api, request),
        }
        if (self._caller.get("project") or api.project) not in ("", DEFAULT):
            self._resolve_workdir()

    def check(self) -> JobChanged:
        """Have the cluster check the job, and change nothing; return its answer."""
        return self._put(f"sbatch-{os.urandom(8).hex()}", dry_run=True)

    def submit(self) -> tuple[str, JobChanged]:
        """Store the plan in secrets, and create the job; return its number and the response."""
        try:
            self._store_files_as_secrets()
            number = self._next_number()
            for _ in range(_TRIES_MAX):
                try:
                    return str(number), self._put(str(number))
                except ApiError as error:
                    if error.code == "revision_mismatch":
                        number = max(number + 1, self._next_number())
                    elif "there is no secret" in str(error):
                        # A shared secret was deleted just now, with the last job that used it.
                        self._store_files_as_secrets()
                    else:
                        raise
            raise ApiError(f"the last {_TRIES_MAX} job numbers were all taken; try again")
        except (ApiError, ConfigError) as error:
            # If the job may exist, its secrets stay. The cluster removes those that no job uses.
            if not isinstance(error, Unreachable) and getattr(error, "status", 0) < 500:
                for secret in self._new_secrets:
                    with contextlib.suppress(ApiError):
                        self._api.secrets_remove(secret)
            if isinstance(error, ApiError) and error.code == "limit_reached":
                error.hint = "jobs that have ended count too: see `zlayerd job rm --ended`"
            raise

    def _resolve_workdir(self) -> None:
        if folder := self._job["workdir"]:
            self._job["workdir"] = without_users_links(folder)

    def _nodes(self) -> list[Node]:
        """List the nodes, unless nothing depends on them."""
        is_needed = (
            depends_on_nodes(self._request)
            or list_nodes(self._api, selector=DEFAULT_PARTITION, limit=1)["items"]
        )
        return [*list_nodes(self._api)["items"]] if is_needed else []

    def _store_files_as_secrets(self) -> None:
        """Store the job's files as secrets, including the launcher, so that jobs share one copy."""
        files = {"sbatch": launching.launcher_archive(), **self._request.packed_parts()}
        try:
            sealed = {
                name: self._store_secret(value, deduplicate=True) for name, value in files.items()
            }
        except ApiError as error:
            if error.status != 400:  # Mode `static` shares no secrets.
                raise
            sealed = {
                "sbatch": self._store_secret(files["sbatch"]),
                "plan": self._store_secret(self._plan),
            }
        self._job["files"] = sealed

    def _store_secret(self, value: bytes, *, deduplicate: bool = False) -> dict[str, str]:
        body: NewSecret = {"value": base64.b64encode(value).decode(), "for_job": True}
        if deduplicate:
            body["deduplicate"] = True
        stored = self._api.repeatable().secrets_put(f"sbatch-{os.urandom(8).hex()}", body)
        if stored["changed"]:
            self._new_secrets.append(stored["name"])
        return {"secret": stored["name"]}

    def _next_number(self) -> int:
        """Return a job number that is unique across projects, since scripts name files after it."""
        project = self._caller.get("project")
        key = f"{project}/{_COUNTER}" if project else _COUNTER
        try:
            return self._api.repeatable().values_put(key, {"value": ""})["revision"]
        except ApiError as error:
            if error.code != "not_supported":
                raise
        return int(self._api.now())  # Mode `static` has no values.

    def _with_less_memory(self) -> Resources | None:
        """Return `resources` with an amount in place of an `all_memory` that was only implied."""
        resources = self._job["resources"].copy()
        least = self._placed.layout
        if not resources.pop("all_memory", False) or not least.size.mebibytes:
            return None
        sizes = (size for size in self._placed.sizes.values() if size.holds(least.size))
        layouts = (self._request.demand.layout(least.nodes, size) for size in sizes)
        amounts = sorted(layout.size.mebibytes for layout in layouts)
        # Enough nodes have this much, since no amount exceeds the memory of its node.
        return resources | {"memory": f"{amounts[-least.nodes]}MiB"}

    def _put(self, name: str, *, dry_run: bool = False) -> JobChanged:
        try:
            return self._api.jobs_apply(
                name, self._job, dry_run=dry_run, if_revision=0, message=self._request.name
            )
        except UnicodeEncodeError:
            raise ConfigError("the path of the job's folder must be valid UTF-8") from None
        except ApiError as error:
            key, message = key_of(error)
            if error.code == "outcome_unknown":
                error.add_note(f"`zlayerd job ps {name}` shows whether it runs")
            elif _MEMORY_OVER_QUOTA.search(str(error)) and (resources := self._with_less_memory()):
                self._job["resources"] = resources
                return self._put(name, dry_run=dry_run)
            elif key == "sandbox" and key not in self._job:  # The project requires one.
                self._job["sandbox"] = True
                self._resolve_workdir()
                return self._put(name, dry_run=dry_run)
            elif given := self._request.option_of(key):
                raise given.error(message) from None
            elif key == "workdir":
                raise ConfigError(f"the job starts in the current folder: {message}") from None
            raise
