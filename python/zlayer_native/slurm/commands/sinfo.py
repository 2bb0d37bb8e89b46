"""`sinfo`: partitions, and their nodes by state."""

import time
from collections.abc import Callable, Iterator

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.commands.columns import Field, Table, constant, fields_help
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.nodes import SHORT_STATES, Node, Partition, read_partitions
from zlayer_native.slurm.commands.notation import host_order, hostlist, moment, read_hosts
from zlayer_native.slurm.commands.syntax import CLUSTER, CommandLine, Syntax

#: The format for each set of options; the first that applies is used.
_FORMATS = {
    ("summarize",): "%#P %.5a %.10l %.16F %N",
    ("Node", "long"): "%#N %.6D %.9P %.11T %4c %.8z %.6m %.8d %.6w %.8f %20E",
    ("Node",): "%#N %.6D %.#P %6t",
    ("list-reasons",): "%20E %9u %19H %N",
    ("long",): "%#P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %N",
    (): "%#P %.5a %.10l %.6D %.6t %N",
}


def _node_counts(group: Partition) -> str:
    """Return the numbers of nodes as `allocated/idle/other/total`."""
    busy = sum(node.load != "idle" and not node.is_down for node in group.nodes)
    idle, total = sum(node.state == "idle" for node in group.nodes), len(group.nodes)
    return f"{busy}/{idle}/{total - busy - idle}/{total}"


def _cpu_counts(group: Partition) -> str:
    busy = sum(node.reserved_cpus for node in group.nodes)
    idle = sum(node.cpus - node.reserved_cpus for node in group.nodes if node.takes_jobs)
    total = sum(node.cpus for node in group.nodes)
    return f"{busy}/{idle}/{total - busy - idle}/{total}"


def _names(group: Partition) -> str:
    return hostlist(sorted((node.name for node in group.nodes), key=host_order))


def _closed_since(node: Node) -> str:
    if drain := node.view["drain"]:
        return moment(drain["since_ms"])
    return moment(node.view["since_ms"] if node.is_down else None)


def _drained_by(node: Node) -> str:
    drain = node.view["drain"]
    return drain["by"] if drain and drain["by"] else "Unknown"


def _of_node(
    letter: str, name: str, title: str, value: Callable[[Node], object]
) -> Field[Partition]:
    return Field(letter, name, title, lambda group: value(group.nodes[0]))


def _measured(
    letter: str, name: str, title: str, amount: Callable[[Node], float | None], form: str
) -> Field[Partition]:
    """Return a field that shows the range of a measurement over a line's nodes, as `0.10-3.95`."""

    def amounts(group: Partition) -> list[float]:
        return sorted(value for value in map(amount, group.nodes) if value is not None)

    def text(group: Partition) -> str:
        texts = [format(value, form) for value in amounts(group)]
        texts += ["N/A"] * (len(group.nodes) - len(texts))
        return "-".join(dict.fromkeys([texts[0], texts[-1]]))

    return Field(letter, name, title, text, amounts)


#: Fields that aggregate the nodes of a line. Nodes share a line if all other fields are equal.
_SUMS: tuple[Field[Partition], ...] = (
    Field("N", "NodeList", "NODELIST", _names, lambda group: host_order(group.nodes[0].name)),
    Field("D", "Nodes", "NODES", lambda group: len(group.nodes)),
    Field("A", "NodeAI", "NODES(A/I)", lambda group: _node_counts(group).rsplit("/", 2)[0]),
    Field("F", "NodeAIOT", "NODES(A/I/O/T)", _node_counts),
    Field("C", "CPUsState", "CPUS(A/I/O/T)", _cpu_counts),
    _measured("O", "CPUsLoad", "CPU_LOAD", lambda node: node.busy_cpus, ".2f"),
    _measured("e", "FreeMem", "FREE_MEM", lambda node: node.free_memory, "d"),
)
_FIELDS: tuple[Field[Partition], ...] = (
    Field(
        "P", "Partition", "PARTITION", lambda group: group.name + ("*" if group.is_default else "")
    ),
    Field("R", "PartitionName", "PARTITION", lambda group: group.name),
    *_SUMS,
    _of_node("n", "NodeHost", "HOSTNAMES", lambda node: node.name),
    _of_node("o", "NodeAddr", "NODE_ADDR", lambda node: node.view["ip"] or node.name),
    _of_node("T", "StateLong", "STATE", lambda node: node.state + node.mark),
    _of_node("t", "StateCompact", "STATE", lambda node: SHORT_STATES[node.state] + node.mark),
    _of_node("c", "CPUs", "CPUS", lambda node: node.cpus),
    _of_node("m", "Memory", "MEMORY", lambda node: node.memory),
    _of_node("", "AllocMem", "ALLOCMEM", lambda node: node.reserved_memory),
    _of_node("G", "Gres", "GRES", lambda node: node.gres),
    _of_node("", "GresUsed", "GRES_USED", lambda node: f"gpu:{node.reserved_gpus}"),
    _of_node("f", "Features", "AVAIL_FEATURES", lambda node: node.features),
    _of_node("E", "Reason", "REASON", lambda node: node.reason),
    _of_node("u", "User", "USER", _drained_by),
    _of_node("H", "TimeStamp", "TIMESTAMP", _closed_since),
    _of_node("U", "UserLong", "USER", _drained_by),
    _of_node("b", "features_act", "ACTIVE_FEATURES", lambda node: node.features),
    _of_node("", "StateComplete", "STATECOMPLETE", lambda node: node.flagged_state),
    _of_node("v", "Version", "VERSION", lambda node: node.view["profile"].get("version") or "N/A"),
    # As for a node that Slurm knows only by its number of CPUs, each CPU counts as a socket.
    _of_node("X", "Sockets", "SOCKETS", lambda node: node.cpus),
    _of_node("z", "SocketCoreThread", "S:C:T", lambda node: f"{node.cpus}:1:1"),
    *constant(1, "%Y,Cores=CORES %Z,Threads=THREADS %w,Weight=WEIGHT"),
    *constant(0, "%d,Disk=TMP_DISK"),
    *constant("(null)", "Comment=COMMENT Extra=EXTRA"),
    *constant(CLUSTER, "%V,Cluster=CLUSTER"),
    # A partition is only a label, so it is never down, and has no limits or priority of its own.
    *constant("up", "%a,Available=AVAIL"),
    *constant("infinite", "%l,Time=TIMELIMIT"),
    *constant("n/a", "%L,DefaultTime=DEFAULTTIME"),
    *constant("1-infinite", "%s,Size=JOB_SIZE"),
    *constant("UNLIMITED", "%B,MaxCPUsPerNode=MAX_CPUS_PER_NODE"),
    *constant(1, "%p,PriorityTier=PRIO_TIER %I,PriorityJobFactor=PRIO_JOB_FACTOR"),
    *constant("all", "%g,Groups=GROUPS %S,AllocNodes=ALLOCNODES"),
    *constant("no", "%r,Root=ROOT"),
    *constant("NO", "%h,OverSubscribe=OVERSUBSCRIBE"),
    *constant("REQUEUE", "%M,PreemptMode=PREEMPT_MODE"),
)

SYNTAX = Syntax(
    "sinfo",
    "List the partitions, and their nodes by state.",
    {
        "-p --partition=NAMES $SINFO_PARTITION": "only these partitions",
        "-n --nodes=NODES": "only these nodes",
        "-t --states=STATES": f"only these of {', '.join(SHORT_STATES.values())}",
        "-r --responding": "only nodes that respond",
        "-R --list-reasons": "only nodes that take no jobs, with the reasons",
        "-N --Node": "one line for each node and partition",
        "-s --summarize": "one line for each partition",
        "-a --all": "has no effect, because no partition is hidden",
        "-e --exact": "has no effect, because nodes that differ never share a line",
        "-h --noheader": "leave out the header",
        "-l --long": "spell out the state; with -N, add cores, memory and features",
        "-o --format=FORMAT $SINFO_FORMAT": "columns such as '%20N %.5c %G'",
        "-O --Format=FIELDS": "columns such as NodeHost,Gres:30,GresUsed",
        "-S --sort=LETTERS $SINFO_SORT": "the order, such as P,-m",
    },
    [fields_help(_FIELDS)],
)


def run(line: CommandLine, context: Context) -> Iterator[str]:
    """Yield the table."""
    default = next(form for names, form in _FORMATS.items() if all(name in line for name in names))
    table = Table(_FIELDS, line, default)
    is_wanted = _node_filter(line)
    partitions = line.items("partition")
    shared = [field for field in table.fields if field not in _SUMS]
    groups: dict[object, Partition] = {}
    for partition in read_partitions(context.api()):
        if partitions and partition.name not in partitions:
            continue
        nodes = filter(is_wanted, partition.nodes)
        for node in sorted(nodes, key=lambda node: [*SHORT_STATES].index(node.state)):
            values = tuple(field.value(partition._replace(nodes=[node])) for field in shared)
            key = (node, partition.name) if "Node" in line else values
            groups.setdefault(key, partition._replace(nodes=[])).nodes.append(node)
    # A node in several partitions counts once in a line.
    rows = [group._replace(nodes=[*dict.fromkeys(group.nodes)]) for group in groups.values()]
    if "Node" in line:
        rows.sort(key=lambda group: host_order(group.nodes[0].name))
    if "long" in line and "noheader" not in line:
        yield time.strftime("%a %b %d %H:%M:%S %Y")
    yield from table.lines(rows)


def _node_filter(line: CommandLine) -> Callable[[Node], bool]:
    names = {*read_hosts(line.items("nodes"))}
    states = set[str]()
    for word in map(str.lower, line.items("states") or ["all"]):
        named = {state for state, short in SHORT_STATES.items() if word in (state, short, "all")}
        if not named:
            known = ", ".join(SHORT_STATES.values())
            raise ConfigError(f"--states: expected one of {known}, got {quoted(word)}")
        states |= named | ({"draining"} if word == "drain" else set())
    return lambda node: (
        node.state in states
        and (not names or node.name in names)
        and not ("responding" in line and node.mark)
        and not ("list-reasons" in line and node.takes_jobs)
    )
