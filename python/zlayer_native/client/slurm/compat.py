"""Scripts for a cluster below feature level 8, such as one in the middle of an upgrade.

Its scheduler lacks partitions, whole nodes, `requeue` and serial groups. The job gets the keys that
release 0.4.0 wrote instead, which describe the cluster as it is at the submission.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from zlayer_native.client.following.backend import run_of
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_jobs
from zlayer_native.client.slurm.arguments import Given
from zlayer_native.client.slurm.layout import Layout, Size
from zlayer_native.client.slurm.placement import Nodes, Placement, only_nodes
from zlayer_native.client.slurm.request import Request
from zlayer_native.errors import ApiError

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import Job, Node

#: The keys of feature level 8, in the job itself, its `place` and its `resources`.
_NEW_OF_JOB: Final = ("requeue", "serial_group")
_NEW_OF_PLACE: Final = ("partitions", "features", "gpu_type")
_NEW_KEYS = frozenset({*_NEW_OF_JOB, *_NEW_OF_PLACE, "exclusive", "all_memory"})
#: With `--dependency=singleton`, a job waits for at most this many of the newest jobs with the same
#: name. Those jobs wait for the older ones.
_NAMESAKES_MAX = 32


def is_too_new(job: Job, error: ApiError) -> bool:
    """Return whether a job was rejected because of its keys of feature level 8."""
    has_new_keys = not _NEW_KEYS.isdisjoint([*job, *job["place"], *job["resources"]])
    is_unknown = "unknown key" in str(error) or "unknown field" in str(error)
    return has_new_keys and (error.code == "feature_level_too_low" or is_unknown)


def without_new_keys(job: Job, request: Request, placed: Placement, api: Api, owner: str) -> Job:
    """Return the job with older keys only. The launcher then enforces `--no-requeue`.

    Raises:
        ConfigError: the script wants whole nodes, and too few of them are equal.
    """
    older = job | frozen_placement(request, placed)
    for key in _NEW_OF_JOB:
        if key in older:
            del older[key]
    older["env"] = job["env"] | older["env"]
    if group := job.get("serial_group"):
        needed = job.get("needs", [])
        namesakes = _namesakes(api, group, owner)[-_NAMESAKES_MAX:]
        if added := [name for name in namesakes if name not in needed]:
            older["needs"] = [*added, *needed]
            older["needs_end"] = {**dict.fromkeys(added, "any"), **job.get("needs_end", {})}
    return older


def frozen_placement(request: Request, placed: Placement) -> Job:
    """Return `select`, `place`, `resources` and `env` for today's nodes."""
    place = placed.place.copy()
    for key in _NEW_OF_PLACE:
        if key in place:
            del place[key]
    # A selector can't express "or" between labels, so such a choice becomes a list of node ids.
    rules = [choice[0] for choice in placed.choices if len(choice) == 1]
    is_narrowed = len(rules) < len(placed.choices)
    nodes = placed.nodes
    layout = placed.layout
    env = {}
    if whole := request.demand.whole:
        nodes = _equal_sized_nodes(whole, layout, nodes, placed.sizes)
        least = min((placed.sizes[node["id"]] for node in nodes), key=lambda size: size.mebibytes)
        layout = request.demand.layout(layout.nodes, least)
        is_narrowed |= len(nodes) < len(placed.sizes)
        if "exclusive" in request.demand.whole_keys():
            env["TASK_CPUS"] = str(layout.size.cores)
        if "all_memory" in request.demand.whole_keys():
            env["TASK_MEMORY_MIB"] = str(layout.size.mebibytes)
    if is_narrowed:
        place = only_nodes(node["id"] for node in nodes)
        if layout.nodes > 1:
            place["max_per_node"] = 1
    return {
        "select": ",".join(map(str, rules)) or None,
        "place": place,
        "env": env,
        **layout.keys(),
    }


def _equal_sized_nodes(
    whole: Given, layout: Layout, nodes: Nodes, sizes: Mapping[int, Size]
) -> list[Node]:
    """Return nodes with equal cores and GPUs, because a job reserves the same on every node."""
    groups: dict[tuple[int, int], list[Node]] = {}
    for node in nodes:
        if (size := sizes.get(node["id"])) and size.holds(layout.size):
            groups.setdefault((size.cores, size.gpus), []).append(node)

    def merit(group: list[Node]) -> tuple[bool, bool, int, int]:
        ready = sum(node["state"] == "Ready" and not node["cordoned"] for node in group)
        size = sizes[group[0]["id"]]
        return ready >= layout.nodes, not size.gpus, ready, size.cores

    if not (enough := [group for group in groups.values() if len(group) >= layout.nodes]):
        which = f"no {layout.nodes} nodes with equal cores and GPUs"
        raise whole.error(
            f"{which} can hold this job; ask for a number of cores and a size instead"
        )
    return max(enough, key=merit)


def _namesakes(api: Api, job_name: str, owner: str) -> list[str]:
    """Return the owner's unfinished jobs that have this name, the oldest first."""
    jobs = list_jobs(api)
    namesakes = [
        job["name"]
        for job in jobs["items"]
        if job["active_runs"] and job["name"].isdecimal()
        if job.get("owner") == owner
        if run_of(job).get("note", {}).get("message") == job_name
    ]
    return sorted(namesakes, key=int)
