"""How a script's tasks, cores, GPUs and memory are divided among its nodes."""

from collections.abc import Mapping
from typing import NamedTuple

from zlayer_native.slurm import values
from zlayer_native.slurm.arguments import Given, only_one
from zlayer_native.slurm.launcher.hostlists import counts_text
from zlayer_native.slurm.launcher.options import OptionName
lazy from zlayer_native.client.generated.documents import Job, Resources

GPU_OPTIONS: tuple[OptionName, ...] = ("gres", "gpus", "gpus-per-node", "gpus-per-task")
MEMORY_OPTIONS: tuple[OptionName, ...] = ("mem", "mem-per-cpu", "mem-per-gpu")
#: Maximum number of nodes of a script, which is the size limit of a gang.
NODES_MAX = 2_000


class Size(NamedTuple):
    """What a node has, or what a job needs of it."""

    cores: int
    gpus: int
    mebibytes: int

    def holds(self, needed: Size) -> bool:
        """Return whether this size covers `needed` in cores, GPUs and memory."""
        return all(has >= needs for has, needs in zip(self, needed, strict=True))


class Layout(NamedTuple):
    """The number of nodes, what is reserved on each, and Slurm's variables that describe it."""

    nodes: int
    size: Size
    variables: dict[str, str]

    def keys(self) -> Job:
        """Return the job file's keys for this layout."""
        cores, gpus, mebibytes = self.size
        resources: Resources = {"cpu": cores, "devices": {"gpu": gpus} if gpus else {}}
        if mebibytes:
            resources["memory"] = f"{mebibytes}MiB"
        gang: Job = {"gang": True, "count": self.nodes} if self.nodes > 1 else {}
        return {"resources": resources, **gang}


class Demand:
    """The amounts that the options ask for.

    Attributes:
        node_counts: the numbers of nodes that the job could run on.
        gpu_type: the option that names a type of GPU, with that type as its value.
        whole: the option that asks for all cores or all memory of a node.
        notes: what the user should know.

    Raises:
        ConfigError: a value can't be read, or contradicts another.
    """

    def __init__(self, given: Mapping[OptionName, Given]) -> None:
        self._given = given
        self.notes: list[str] = []
        self.gpu_type: Given | None = None
        self._gpus = {name: self._read_gpus(given[name]) for name in GPU_OPTIONS if name in given}
        self._per_node = self._count("ntasks-per-node") or self._count("tasks-per-node")
        self._per_gpu = self._count("ntasks-per-gpu")
        self._tasks = self._count("ntasks") or self._tasks_of_gpus()
        self._memory = only_one(given, *MEMORY_OPTIONS)
        self._mebibytes = values.mebibytes(self._memory) if self._memory else 0
        self.whole = self._exclusive() or (None if self._mebibytes else self._memory)
        self.node_counts = self._node_counts()

    def layout(self, nodes: int, node: Size | None = None) -> Layout:
        """Divide the job among `nodes` nodes.

        For whole nodes, the amounts are minimums, unless `node` gives the size of those nodes.
        """
        gpus = max(self._gpus.get("gres", 0), self._gpus.get("gpus-per-node", 0))
        asked = self._tasks or nodes * (self._per_node or self._per_gpu * gpus)
        item, rest = divmod(asked or nodes, nodes)
        tasks = [item + (rank < rest) for rank in range(nodes)]
        # Scripts often ask for the same GPUs in several ways.
        gpus = max(
            gpus,
            _divide_rounding_up(self._gpus.get("gpus", 0), nodes),
            self._gpus.get("gpus-per-task", 0) * tasks[0],
            _divide_rounding_up(tasks[0], self._per_gpu) if self._per_gpu else 0,
        )
        cores = tasks[0]
        if per := only_one(self._given, "cpus-per-task", "cpus-per-gpu"):
            cores = values.count(per) * _multiplier(per, tasks[0], gpus)
        cores = max(cores, self._count("mincpus"))
        if node and "exclusive" in self._given:
            cores, gpus = node.cores, node.gpus
        mebibytes, variables = self._memory_on_node(cores, gpus, node)
        size = Size(cores, gpus, mebibytes)
        if asked:
            variables |= {"SLURM_NTASKS": asked, "SLURM_NPROCS": asked}
        else:  # Slurm then counts as many tasks as the cores allow.
            tasks = [cores // (self._count("cpus-per-task") or 1)] * nodes
        if size.gpus:
            variables["SLURM_GPUS_ON_NODE"] = size.gpus
        variables |= {
            "SLURM_JOB_NUM_NODES": nodes,
            "SLURM_NNODES": nodes,
            "SLURM_CPUS_ON_NODE": cores,
            "SLURM_JOB_CPUS_PER_NODE": counts_text([cores] * nodes),
            "SLURM_TASKS_PER_NODE": counts_text(tasks),
        }
        return Layout(nodes, size, {name: str(value) for name, value in variables.items()})

    def whole_keys(self) -> Resources:
        """Return the keys of `resources` that leave an amount to the size of the node."""
        keys: Resources = {"exclusive": True} if "exclusive" in self._given else {}
        # Memory for each core or GPU grows with a whole node, which no other job can use anyway.
        if self._memory and (not self._mebibytes or (keys and self._memory.option.name != "mem")):
            keys["all_memory"] = True
        return keys

    def _count(self, name: OptionName) -> int:
        return values.count(self._given[name]) if name in self._given else 0

    def _read_gpus(self, given: Given) -> int:
        kind, count = values.gpus(given)
        if kind and count:
            if self.gpu_type and self.gpu_type.value != kind:
                raise given.error(f"the job already asks for the type {self.gpu_type.value}")
            self.gpu_type = given._replace(value=kind)
        return count

    def _tasks_of_gpus(self) -> int:
        """Return the number of tasks that follows from `--gpus`, or 0."""
        if self._per_node:
            return 0
        if self._per_gpu and not any(self._gpus.values()):
            raise self._given["ntasks-per-gpu"].error("add --gpus or --ntasks")
        total = self._gpus.get("gpus", 0)
        per_task = self._gpus.get("gpus-per-task")
        return total // per_task if per_task else total * self._per_gpu

    def _exclusive(self) -> Given | None:
        given = self._given.get("exclusive")
        if given and given.value in ("user", "mcs", "topo"):
            self.notes.append(given.about(f"={given.value} takes the node for this job alone"))
        elif given and given.value not in ("", "exclusive"):
            raise values.expected(given, "no value, or user, mcs or topo")
        return given

    def _node_counts(self) -> range:
        least, most = 1, NODES_MAX
        listed = self._given.get("nodelist")
        if cause := self._given.get("nodes"):
            least, most = values.node_range(cause)
            if 0 < self._tasks < least:
                self.notes.append(cause.about(f" is lowered to {self._tasks}, one for each task"))
        elif listed and listed.value:
            cause = listed
            least = most = len(values.node_names(listed))
        if self._tasks:
            least, most = min(least, self._tasks), min(most, self._tasks)
        else:
            most = min(most, max(least, self._gpus.get("gpus", 0)))
        if self._per_node and (needed := _divide_rounding_up(self._tasks, self._per_node)) > least:
            cause, least = self._given["ntasks"], needed
            if needed > most:
                reason = f"with {self._per_node} on each, they need {needed:,} nodes"
                raise cause.error(f"{reason}, and the job may have {most:,}")
        if cause and least > NODES_MAX:
            raise cause.error(f"a job has at most {NODES_MAX:,} nodes, got {least:,}")
        if "array" in self._given:
            if cause and least > 1:
                raise cause.error(
                    "an array's tasks have one node each; submit a job for each index"
                )
            most = 1
        return range(least, min(most, NODES_MAX) + 1)

    def _memory_on_node(
        self, cores: int, gpus: int, node: Size | None
    ) -> tuple[int, dict[str, object]]:
        if self._memory and self._mebibytes:
            unit = self._memory.option.name.partition("-per-")[2].upper()
            total = self._mebibytes * _multiplier(self._memory, cores if unit else 1, gpus)
            if node:  # Memory per core, times all cores, may exceed the node's memory.
                total = min(total, node.mebibytes)
            return total, {f"SLURM_MEM_PER_{unit or 'NODE'}": self._mebibytes}
        if self._memory and node:
            return node.mebibytes, {"SLURM_MEM_PER_NODE": node.mebibytes}
        return 0, {}


def _divide_rounding_up(amount: int, parts: int) -> int:
    """Divide, and round up."""
    return -(-amount // parts)


def _multiplier(given: Given, usual: int, gpus: int) -> int:
    """Return the multiplier of an option: `gpus` for `--*-per-gpu`, otherwise `usual`."""
    if not given.option.name.endswith("-per-gpu"):
        return usual
    if not gpus:
        raise given.error("the job has no GPUs; add --gpus")
    return gpus
