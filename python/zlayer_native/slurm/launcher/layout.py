"""Places the tasks of a step on the cores and GPUs of the job's nodes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from zlayer_native.slurm.launcher.plan import Refusal

#: Maximum number of a step's tasks on one node, as under Slurm.
TASKS_PER_NODE_MAX = 512


class Host(NamedTuple):
    """One of the job's nodes, and what the job has there. `name` is its host name or address."""

    name: str
    hostname: str
    address: str
    cpus: int
    gpus: int


class Demand(NamedTuple):
    """The resources that a step (one call of `srun`) asks for. Zero means unspecified."""

    tasks: int = 0
    nodes: int = 0
    tasks_per_node: int = 0
    cpus_per_task: int = 0
    #: The job's own values, which are the defaults of the step.
    job_tasks: int = 0
    job_tasks_per_node: int = 0
    job_cpus_per_task: int = 0
    #: Without any of these four, the step sees all of the job's GPUs, and holds none.
    gpus: int | None = None
    gpus_per_node: int | None = None
    gpus_per_task: int | None = None
    tasks_per_gpu: int = 0
    required: Sequence[str] = ()
    excluded: Sequence[str] = ()
    first_node: int = 0
    is_cyclic: bool = False
    overcommits: bool = False
    #: The step shares resources: it neither waits for other steps nor blocks them.
    overlaps: bool = False
    #: The number of the step whose task has called this `srun`.
    parent: int | None = None


class Share(NamedTuple):
    """What a step gets on one node. `node` and `gpus` are indexes into the job's nodes and GPUs."""

    node: int
    ranks: list[int]
    cpus: int
    gpus: list[int] | None


def settled(demand: Demand, hosts: Sequence[Host]) -> Demand:
    """Fill in the unspecified numbers; raise `Refusal` if the step could never run."""
    usable = _usable(demand, hosts)
    required = _positions(demand.required, hosts)
    for name in demand.required:
        if not _positions([name], hosts) & set(usable):
            names = ",".join(hosts[node].name for node in usable) or "none"
            raise Refusal(f"--nodelist: {name[:60]!r} is not among the step's nodes: {names}")
    nodes = demand.nodes or len(required) or len(usable)
    if not 0 < nodes <= len(usable):
        raise Refusal(f"--nodes: the step needs {nodes or 1}, and can use {len(usable)}")
    of_job = min(filter(None, (demand.job_tasks, demand.job_tasks_per_node * nodes)), default=nodes)
    tasks = demand.tasks or demand.tasks_per_node * nodes or of_job
    if demand.tasks_per_node and not demand.nodes:
        nodes = min(nodes, -(-tasks // demand.tasks_per_node))
    demand = demand._replace(tasks=tasks, nodes=min(nodes, tasks))
    if demand.gpus and demand.gpus_per_node is None:
        demand = demand._replace(gpus_per_node=-(-demand.gpus // demand.nodes))
    elif demand.gpus == 0:
        demand = demand._replace(gpus_per_node=0)
    elif demand.tasks_per_gpu and demand.gpus_per_node is None and not demand.gpus_per_task:
        needed = -(-tasks // (demand.nodes * demand.tasks_per_gpu))
        # Whole nodes may differ in size, and a step takes the same number of GPUs on each.
        offered = sorted(hosts[node].gpus for node in usable)[-demand.nodes :]
        offered += [hosts[node].gpus for node in required]
        demand = demand._replace(gpus_per_node=min(needed, *offered))
    # `srun -n 4` may split the cores of a job that has one task with four.
    for cpus in [demand.cpus_per_task] if demand.cpus_per_task else [demand.job_cpus_per_task, 1]:
        if cpus and place(candidate := demand._replace(cpus_per_task=cpus), hosts, ()):
            return candidate
    most = min(demand.tasks_per_node or TASKS_PER_NODE_MAX, TASKS_PER_NODE_MAX)
    if tasks > most * demand.nodes:
        raise Refusal(f"--ntasks: {tasks} is more than {demand.nodes} node(s) with {most} each")
    gpus = (demand.gpus_per_task or 0) * tasks or (demand.gpus_per_node or 0) * demand.nodes
    sizes = ", or ".join(dict.fromkeys(f"{host.cpus} and {host.gpus}" for host in hosts))
    raise Refusal(
        f"the step needs {tasks * cpus} core(s) and {gpus} GPU(s) on {demand.nodes} node(s), and"
        f" the job has {sizes} on a node; ask sbatch for more"
    )


def place(demand: Demand, hosts: Sequence[Host], taken: Iterable[Share]) -> list[Share]:
    """Place a step beside the shares in `taken`; return an empty list if it must wait.

    `demand` must have been completed by `settled`.
    """
    cpus = [host.cpus for host in hosts]
    gpus = [[*range(host.gpus)] for host in hosts]
    for share in () if demand.overlaps else taken:
        cpus[share.node] -= share.cpus
        gpus[share.node] = [gpu for gpu in gpus[share.node] if gpu not in (share.gpus or ())]
    room = {node: _room(demand, cpus[node], len(gpus[node])) for node in _usable(demand, hosts)}
    required = _positions(demand.required, hosts)
    even = -(-demand.tasks // demand.nodes)
    best = sorted(room, key=lambda node: (node not in required, -min(room[node], even)))
    chosen = sorted(best[: demand.nodes])
    if not all(room[node] for node in chosen) or sum(room[node] for node in chosen) < demand.tasks:
        return []
    turns = sorted((turn, node) for node in chosen for turn in range(room[node]))
    dealt = [node for _, node in turns[: demand.tasks]]
    ranks: dict[int, list[int]] = {node: [] for node in chosen}
    for rank, node in enumerate(dealt if demand.is_cyclic else sorted(dealt)):
        ranks[node].append(rank)
    shares = []
    for node, node_ranks in ranks.items():
        count = (
            demand.gpus_per_task * len(node_ranks) if demand.gpus_per_task else demand.gpus_per_node
        )
        cores = min(cpus[node], demand.cpus_per_task * len(node_ranks))
        shares.append(Share(node, node_ranks, cores, None if count is None else gpus[node][:count]))
    return shares


def _room(demand: Demand, cpus: int, gpus: int) -> int:
    """Return how many tasks fit into what is free on a node."""
    if not cpus or gpus < (demand.gpus_per_node or 0):
        return 0
    most = min(demand.tasks_per_node or demand.tasks, TASKS_PER_NODE_MAX)
    if not demand.overcommits:
        most = min(most, cpus // demand.cpus_per_task)
    return min(most, gpus // demand.gpus_per_task) if demand.gpus_per_task else most


def _usable(demand: Demand, hosts: Sequence[Host]) -> list[int]:
    excluded = _positions(demand.excluded, hosts)
    return [node for node in range(demand.first_node, len(hosts)) if node not in excluded]


def _positions(names: Iterable[str], hosts: Sequence[Host]) -> set[int]:
    wanted = {form for name in names for form in (name, name.partition(".")[0])}
    return {node for node, host in enumerate(hosts) if wanted & {host.hostname, host.address}}
