"""The spec of a service, and its blocks.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

ServiceKind: TypeAlias = Literal["service", "per_node", "job"]
"""Which replicas a service has."""


Limit: TypeAlias = Literal["none", "hard"]
"""Whether the resources that a replica was granted are also its limits."""


class Logs(TypedDict):
    """How much of a replica's output is kept."""

    max_bytes: NotRequired[int]
    """Size at which a log file is rotated, bytes."""
    files: NotRequired[int]
    """Number of log files that are kept."""
    keep_stopped_ms: NotRequired[int]
    """Time for which the output is kept after the replica's end, milliseconds."""


class Disconnect(TypedDict):
    """What happens to replicas when their node is lost."""

    lost_after_ms: NotRequired[int]
    """Time from the end of the node's lease until its replicas count as lost, milliseconds."""
    stop_on_worker_after_ms: NotRequired[int | None]
    """
    Time without contact after which the worker stops the replica itself; none for never,
    milliseconds.
    """
    replace: NotRequired[bool]
    """Whether lost replicas are replaced on other nodes."""


class Artifact(TypedDict):
    """
    A file that workers fetch before they start a replica. The control log only has this
    description, never the bytes.
    """

    sha256: str
    """SHA-256 of the file, as 64 lower-case hexadecimal digits."""
    size: int
    """Size in bytes; 0 with a URL."""
    name: str
    """File name. Its suffix says whether and how the file is unpacked."""
    url: NotRequired[str | None]
    """URL from which workers download the file; none if the servers store it."""


class Image(TypedDict):
    """
    An image in a registry. A version has the same content on all nodes, even if the tag is
    moved.
    """

    reference: str
    """The reference, as it was written."""
    digests: dict[str, str]
    """
    What the tag resolved to: `sha256:…` by architecture. May be empty if the reference has a
    digest.
    """
    secret: NotRequired[str | None]
    """Name of the secret with the registry's login."""
    keeps_entrypoint: bool
    """
    Whether the words of `run` are arguments of the image's entrypoint. If there are no words,
    the image's command is used.
    """
    resolves_user: NotRequired[bool]
    """
    Whether `user` is looked up in the image although the service is in a project. The leader
    sets this if neither the project nor the author's token has an account.
    """


class KeptPaths(TypedDict):
    """Paths in a replica's folder that live in a volume."""

    service: str
    """
    Name of the service that the files belong to, within the project. A migration names the
    service that it migrates.
    """
    volume: str
    """The entry of `volumes` that has the files."""
    paths: list[str]
    """Paths relative to the artifact. That of a folder ends with `/`."""


class ArtifactMount(TypedDict):
    """A file or folder of the artifact that a container mounts."""

    path: str
    """Its path in the artifact; empty for the whole artifact."""
    writable: NotRequired[bool]
    """Whether the replica may change its own copy."""


class VersionNote(TypedDict):
    """
    The message and git commit of a version. Changing only the note does not create a new
    version.
    """

    message: NotRequired[str]
    """A one-line description; may be empty."""
    commit: NotRequired[str]
    """
    The git commit of the service's file, with `-dirty` if there were uncommitted changes; may
    be empty.
    """
    accept_volumes: NotRequired[list[str]]
    """
    Only in a request: the volumes that may start empty after a rename, or get the data of
    another service. The leader removes this field before it writes the log.
    """
    application: NotRequired[str]
    """Only in a request: the application for whose release the declaration is checked."""
    source: NotRequired[str]
    """Only in a request: `FOLDER/FILE`, which stands for the file that declares the service."""


class Route(TypedDict):
    """
    The requests that a proxy forwards to a service. No field may contain a character that is
    special in a proxy's rules.
    """

    hosts: list[str]
    """Host names, in lower case."""
    path: str
    """`/`, or a path without a final slash. All paths below it are included."""
    port: str
    """Name of the port that gets the requests."""
    middlewares: NotRequired[list[str]]
    """Middlewares of the proxy that requests pass, in this order: `NAME` or `NAME@PROVIDER`."""


class Volume(TypedDict):
    """A folder that a replica is given."""

    at: NotRequired[str | None]
    """Path at which a container mounts the volume."""
    host: NotRequired[str | None]
    """
    An existing path on the node; none for a named volume, which the worker makes for the
    slot.
    """
    read_only: NotRequired[bool]
    """Whether a container mounts the volume read-only."""
    seed: NotRequired[bool]
    """Whether a new volume is filled with the files that the image has at that path."""
    shared: NotRequired[bool]
    """
    Whether the volume is a single directory of the project, shared by all services and jobs
    that name it.
    """


class RunExec(TypedDict):
    """A program with its arguments, without a shell."""

    exec: list[str]


class RunPython(TypedDict):
    """A function `module:function`, in a process of the worker's interpreter."""

    python: str


PlainRun: TypeAlias = Literal["attached"]


RestartOn: TypeAlias = Literal["always", "failure", "never"]
"""Which exits cause a replica to be restarted on its node."""


class DeviceDemand(TypedDict):
    """Devices of one kind."""

    kind: str
    """Kind, such as `gpu`."""
    thousandths: int
    """Less than 1,000: a share of one device. Else a multiple of 1,000: whole devices."""


class PortDemand(TypedDict):
    """A port that the replica listens on."""

    name: str
    """Name for the replica's environment."""
    port: int
    """The port; 0 for one of the node's range."""


Affinity: TypeAlias = Literal["spread", "pack", "pin", "auto"]
"""Preference among suitable nodes."""


class NodeTraits(TypedDict):
    """The kind of node that a replica needs. It is matched against the nodes' current labels."""

    features: NotRequired[list[str]]
    """The node must have each feature as the key or the value of a label. `a|b` accepts either."""
    gpu_type: NotRequired[str]
    """Words of the node's GPU model, such as `a100_80gb`; empty for any node."""
    partitions: NotRequired[list[str]]
    """The node must be in at least one of these partitions; empty for any node."""


Order: TypeAlias = Literal["start_first", "stop_first"]
"""Which of a slot's two replicas comes first."""


OnFailure: TypeAlias = Literal["rollback", "hold"]
"""What happens after too many failures."""


class ReplicaFileContent(TypedDict):
    """These bytes, which anyone who may read the service can see."""

    content: str


class ReplicaFileSecret(TypedDict):
    """The value of the secret with this name."""

    secret: str


class StoredOutput(TypedDict):
    """The outputs or the checkpoint of one task: a tar archive in the store of artifacts."""

    sha256: str
    """SHA-256 of the archive, in lower-case hexadecimal."""
    size: int
    """Size of the archive, in bytes."""


NeededEnd: TypeAlias = Literal["any", "failure", "own_failure"]
"""How a needed run has to end, if not with success."""


class PublishedPort(TypedDict):
    """A node port that is forwarded to a service's replicas on that node."""

    port: int
    """Port of the node."""
    target: int
    """Port of the replicas."""
    address: NotRequired[str | None]
    """The node's IPv4 address on which the port is open; absent for all addresses."""
    udp: NotRequired[bool]
    """Whether the port is UDP instead of TCP."""


class RequirementsFile(TypedDict):
    """Path of a requirements file or a `pyproject.toml`, relative to the root of the artifact."""

    file: str


class RequirementsList(TypedDict):
    """Requirements such as `fastapi>=0.110`."""

    list: list[str]


class ProbeExec(TypedDict):
    """A program in the replica's environment; exit code 0 is healthy."""

    exec: list[str]


Overlap: TypeAlias = Literal["skip", "queue", "allow", "replace"]
"""What happens when a run is due and the previous one has not ended."""


class OnlyTasks(TypedDict):
    """These ranges, each with its first and last index."""

    tasks: list[list[int]]


PlainOnly: TypeAlias = Literal["failed"]


class ProbeHttpFields(TypedDict):
    port: str
    """Name of the port."""
    path: str
    """Path, from the `/` on."""


class ProbeTcpFields(TypedDict):
    port: str
    """Name of the port."""


Scheme: TypeAlias = Literal["tcp", "http", "https"]
"""The protocol of a [`Probe::Endpoint`]."""


Run: TypeAlias = RunExec | RunPython | PlainRun
"""How a replica is run."""


class Restart(TypedDict):
    """When a replica that has exited is restarted on its node."""

    on: NotRequired[RestartOn]
    """Which exits cause a restart."""
    delay_ms: NotRequired[int]
    """Time before the first restart, milliseconds."""
    factor_thousandths: NotRequired[int]
    """Factor of the delay after each further failure, thousandths."""
    max_delay_ms: NotRequired[int]
    """Longest delay, milliseconds."""
    jitter_thousandths: NotRequired[int]
    """Share by which a delay varies, thousandths."""
    reset_after_ms: NotRequired[int]
    """Run time after which the restart delay is reset, in milliseconds."""
    give_up_after: NotRequired[int | None]
    """
    Consecutive restarts without a good run after which the replica has failed; none for no
    limit.
    """


class Demand(TypedDict):
    """What one replica needs, and where replicas of its service prefer to be."""

    os: NotRequired[str]
    """Operating system; empty for any."""
    arch: NotRequired[str]
    """CPU architecture; empty for any."""
    selector: NotRequired[str]
    """Labels of the node."""
    cpu_millicores: NotRequired[int]
    """Thousandths of a core."""
    memory_bytes: NotRequired[int]
    """Memory in bytes."""
    devices: NotRequired[list[DeviceDemand]]
    """Devices, with one entry for each kind."""
    ports: NotRequired[list[PortDemand]]
    """Ports, in the order in which they are granted."""
    affinity: NotRequired[Affinity]
    """Which of several suitable nodes is preferred."""
    over: NotRequired[str]
    """
    Key of the label that distinguishes zones; if empty, all nodes are one zone. Nodes without
    the label form one zone.
    """
    max_per_node: NotRequired[int]
    """Maximum number of replicas of the service on one node; 0 for any number."""
    max_per_zone: NotRequired[int]
    """Maximum number of replicas of the service in one zone; 0 for any number."""
    all_memory: NotRequired[bool]
    """The task gets all memory that services leave on its node, and at least `memory_bytes`."""
    attached: NotRequired[str]
    """
    Name of the service if it is attached, that is, run by the programs that embed the
    workers; else empty. The service's record fills it in.
    """
    exclude: NotRequired[list[int]]
    """Ids of the nodes that the replica is never placed on."""
    exclusive: NotRequired[bool]
    """
    The task shares its node with no other task that reserves resources, and gets all whole
    cores and GPUs that services leave. The amounts of this demand are minimums.
    """
    node: NotRequired[int | None]
    """Id of the only node that the replica may be placed on."""
    nodes: NotRequired[list[int]]
    """
    Ids of the only nodes that the replica may be placed on; empty for any. This field and the
    next are not sent to workers.
    """
    traits: NotRequired[NodeTraits]
    """
    Partitions, features and GPU type of the node. This field and the next two require feature
    level 8, and are not sent to workers.
    """


class UpdatePolicy(TypedDict):
    """How a service is updated."""

    parallel: NotRequired[int]
    """Slots that are changed at a time, at least 1."""
    order: NotRequired[Order]
    """Which of a slot's two replicas comes first."""
    healthy_for_ms: NotRequired[int]
    """
    Time for which a new replica must be healthy before its slot counts as updated,
    milliseconds.
    """
    healthy_within_ms: NotRequired[int]
    """
    Time within which a slot's new replica must become healthy, counted from the start of the
    slot's update, in milliseconds.
    """
    max_failures: NotRequired[int]
    """Failures that are tolerated."""
    on_failure: NotRequired[OnFailure]
    """What happens when there are more than `max_failures` failures."""
    stop_within_ms: NotRequired[int]
    """Time that a replica has to stop before it is killed, milliseconds."""
    unready_first_ms: NotRequired[int]
    """Time from a replica's removal from the endpoints until its stop signal, milliseconds."""


ReplicaFile: TypeAlias = ReplicaFileContent | ReplicaFileSecret
"""A file in a replica's folder `REPLICA_FILES`."""


class Network(TypedDict):
    """The private networks that a replica is in. It then has a network namespace of its own."""

    names: list[str]
    """Names of the networks, within the project."""
    aliases: NotRequired[list[str]]
    """Additional names of the service in these networks."""
    hostname: NotRequired[str | None]
    """The host name of the service's replicas."""
    ports: NotRequired[list[PortDemand]]
    """
    The named ports in the replica's namespace. They replace `place.ports`, which are ports of
    the node.
    """
    publish: NotRequired[list[PublishedPort]]
    """Node ports that are forwarded to the service."""


Requirements: TypeAlias = RequirementsFile | RequirementsList
"""The Python packages of a service."""


class Schedule(TypedDict):
    """A job's schedule."""

    cron: str
    """
    Minute, hour, day of the month, month and day of the week, as in a crontab, or a name such
    as `@daily`. With six fields, the first field gives the seconds.
    """
    zone: NotRequired[str]
    """IANA name of the time zone in which `cron` is evaluated, such as `Europe/Berlin`."""
    overlap: NotRequired[Overlap]
    """What happens when a run is due and the previous one has not ended."""
    catch_up_ms: NotRequired[int]
    """
    How late a run may still start, for example after an outage, in milliseconds. A later run
    counts as missed.
    """


Only: TypeAlias = OnlyTasks | PlainOnly
"""
The tasks that a declaration runs. JSON form: `"failed"`, or `{"tasks": [[166, 166], [180,
186]]}`.
"""


class ProbeHttp(TypedDict):
    """`GET path`; a status of 200 to 399 is healthy."""

    http: ProbeHttpFields


class ProbeTcp(TypedDict):
    """A TCP connection attempt."""

    tcp: ProbeTcpFields


class ProbeEndpointFields(TypedDict):
    scheme: Scheme
    """The protocol."""
    port: str
    """Name of the port."""
    path: str
    """Path, from the `/` on; empty for TCP."""
    address: NotRequired[str | None]
    """Address to probe; none for the address on which the port listens."""


class JobSpec(TypedDict):
    """How many tasks a job has, and when they run."""

    count: NotRequired[int]
    """Tasks of each run."""
    parallel: NotRequired[int]
    """
    Maximum number of concurrent tasks. 0: as many as fit, or one for each core of the fleet
    if a task asks for no resources.
    """
    retries: NotRequired[int]
    """Number of retries for a failed task. Losing a node does not use a retry."""
    timeout_ms: NotRequired[int | None]
    """Time after which an attempt is stopped and has failed, milliseconds; none for no limit."""
    priority: NotRequired[int]
    """Runs with a higher priority get resources first."""
    gang: NotRequired[bool]
    """All tasks start together or not at all, and start again together if one fails."""
    schedule: NotRequired[Schedule | None]
    """The job's schedule; none if it runs once, when it is applied."""
    keep_runs: NotRequired[int]
    """
    Number of finished runs to keep. The same number of failed runs is kept, however many
    other runs follow them.
    """
    keep_for_ms: NotRequired[int]
    """
    Time for which a finished run is kept, milliseconds. The newest run is kept regardless of
    its age.
    """
    temporary: NotRequired[bool]
    """The job is removed `keep_for_ms` after its last run has ended."""
    checkpoint: NotRequired[list[str]]
    """
    Files that are stored when an attempt does not succeed, and that the task's next attempt
    starts with; written like `outputs`.
    """
    each: NotRequired[StoredOutput | None]
    """A stored file with one line for each task, which gets it as `TASK_INPUT`."""
    interactive: NotRequired[bool]
    """
    The job's single task starts when a caller attaches, and uses that caller's input and
    output.
    """
    keep_results_for_ms: NotRequired[int | None]
    """
    Minimum retention of a run that has files on nodes or outputs that were never fetched,
    milliseconds. The leader unsets this key below [`super::RESULTS_LEVEL`]. Not sent to
    workers.
    """
    needs_end: NotRequired[dict[str, NeededEnd]]
    """
    Jobs in `needs` whose run does not have to succeed, each with the outcome that is required
    instead.
    """
    needs_tasks: NotRequired[dict[str, list[list[int]]]]
    """
    Jobs in `needs` for which only some tasks are awaited, as ranges of first and last index.
    Not sent to workers.
    """
    only: NotRequired[Only | None]
    """
    Run only these tasks, and take the results of the others from the newest run. This is set
    per request, and is not stored in the version.
    """
    outputs: NotRequired[list[str]]
    """Files to keep from each task: paths or patterns, relative to the task's working directory."""
    preemptible: NotRequired[bool]
    """
    The job's tasks may be stopped, and restarted later, to free resources for a higher
    priority.
    """
    requeue: NotRequired[bool]
    """
    Whether an interrupted task starts again without using a retry. If false, the interruption
    is a failed attempt. Not sent to workers.
    """
    requeue_on: NotRequired[list[int]]
    """
    Exit codes with which a task requests a restart that does not use a retry. Not sent to
    workers.
    """
    serial_group: NotRequired[str | None]
    """
    One owner's runs with the same group execute one at a time, oldest first, across all jobs
    of the project. Not sent to workers.
    """
    wait_for_reader: NotRequired[bool]
    """
    A task waits for the caller that follows its output, as in a pipe. The leader unsets this
    key while any node is too old to support it.
    """


class ProbeEndpoint(TypedDict):
    """
    A probe over TLS, or at a given address. It is a separate variant so that an older worker
    rejects the replica, instead of probing something else.
    """

    endpoint: ProbeEndpointFields


Probe: TypeAlias = ProbeHttp | ProbeTcp | ProbeExec | ProbeEndpoint
"""A health probe. Ports are named as in [`crate::resources::PortDemand`]."""


class Health(TypedDict):
    """How a replica's health is checked."""

    probe: Probe
    """The probe to run."""
    every_ms: NotRequired[int]
    """Time between the starts of two probes, milliseconds."""
    timeout_ms: NotRequired[int]
    """Time after which a probe without an answer has failed, milliseconds."""
    start_within_ms: NotRequired[int]
    """Time from the start within which the first probe has to succeed, milliseconds."""
    failures: NotRequired[int]
    """Failures in a row that make a healthy replica unhealthy."""
    allow_4xx: NotRequired[bool]
    """Whether an HTTP probe also accepts a status of 400 to 499."""
    headers: NotRequired[dict[str, str]]
    """Headers of an HTTP probe."""


class Spec(TypedDict):
    """
    The specification of one version of a service.

    A new key, here or in a nested type, needs a feature level:
    [`crate::feature_level::spec_levels`] has the steps.
    """

    kind: NotRequired[ServiceKind]
    """Whether this is a replicated service, a per-node service or a job."""
    singleton: NotRequired[bool]
    """Whether two replicas must never run at the same time."""
    run: Run
    """How a replica is run."""
    env: NotRequired[dict[str, str]]
    """Environment of a replica."""
    workdir: NotRequired[str | None]
    """Working directory, absolute; none for one of the worker's own."""
    umask: NotRequired[int | None]
    """Permissions that new files do not get; none for the worker's own."""
    user: NotRequired[str | None]
    """Name of the user that a replica runs as; none for the worker's own."""
    limit: NotRequired[Limit]
    """Whether the resources that are granted are limits."""
    health: NotRequired[Health | None]
    """How a replica's health is checked; without a check, a running replica is healthy."""
    restart: NotRequired[Restart]
    """When a replica is started again on its node."""
    stop_signal: NotRequired[int]
    """Number of the signal that asks a replica to stop."""
    logs: NotRequired[Logs]
    """How much of the output is kept."""
    place: NotRequired[Demand]
    """What a replica needs, and where."""
    update: NotRequired[UpdatePolicy]
    """How a new version is rolled out."""
    disconnect: NotRequired[Disconnect]
    """What happens to replicas when their node is lost."""
    allow: NotRequired[list[str]]
    """Grants of each replica's own identity; without any, a replica has no identity."""
    artifact: NotRequired[Artifact | None]
    """The file that holds the program; none if the program is installed on the workers."""
    build: NotRequired[list[str]]
    """A command that each worker runs once in a copy of the artifact; replicas get the result."""
    certificates: NotRequired[dict[str, str]]
    """
    The `files` that are certificates, each with the file of its private key. A worker checks
    that the two match.
    """
    disposable: NotRequired[list[str]]
    """
    Paths whose data may be deleted with a replica: relative ones in its folder, and absolute
    ones for an image's `VOLUME`.
    """
    env_from_secret: NotRequired[dict[str, str]]
    """Variables whose values are secrets: the name of the secret for each."""
    exact_requirements: NotRequired[bool]
    """
    Whether packages are installed as uv or pip would, including the project itself. The
    leader sets this field once all nodes are new enough; without it, packages are installed
    as at feature level 4.
    """
    extra_requirements: NotRequired[list[str]]
    """Packages that the worker installs beside `requirements`, whose pinned versions are kept."""
    files: NotRequired[dict[str, ReplicaFile]]
    """Files that each replica gets, by name."""
    files_at: NotRequired[dict[str, str]]
    """Additional paths at which a container sees some of `files`, by file name."""
    files_mode: NotRequired[dict[str, int]]
    """The permission bits of some of `files`, by file name."""
    image: NotRequired[Image | None]
    """The image that a replica runs in."""
    init: NotRequired[bool]
    """
    Whether the worker's own init runs as process 1 in an image's container. If false, the
    program does.
    """
    job: NotRequired[JobSpec | None]
    """
    Tasks, retries and schedule of a job. Setting this field implies `kind: job`, and `kind:
    job` without this field implies the default job settings.
    """
    keep: NotRequired[KeptPaths | None]
    """Paths in a replica's folder that live in one of `volumes`."""
    mounts: NotRequired[dict[str, ArtifactMount]]
    """The parts of the artifact that a container mounts, by their paths in the container."""
    needs: NotRequired[list[str]]
    """
    Services that must be healthy, and jobs that must have succeeded, before this service
    starts.
    """
    network: NotRequired[Network | None]
    """The private networks of a replica; absent for its node's network."""
    note: NotRequired[VersionNote | None]
    """Only in a request: the note of the new version, if the request creates one."""
    owner: NotRequired[str]
    """
    Name of the API token whose personal account is `user`; empty if the service runs as its
    project's account. The leader sets this field.
    """
    pids: NotRequired[int | None]
    """Maximum number of processes and threads of a replica; none for no limit."""
    project: NotRequired[str]
    """Name of the service's project; empty in `default`. The leader sets this field."""
    python_version: NotRequired[str | None]
    """
    The Python version that the environment must have, such as `3.12` or `>=3.12,<3.14`. If it
    is absent, the artifact's files choose the version.
    """
    reachable_route: NotRequired[bool]
    """
    Whether a replica counts as unhealthy while the route's port listens only on loopback,
    although its node has another address. If false, that only causes a warning. The leader
    sets this field in new versions, once all nodes are new enough.
    """
    requirements: NotRequired[Requirements | None]
    """Python packages that the worker installs for the program."""
    route: NotRequired[Route | None]
    """The requests that a proxy sends to the replicas."""
    sandbox: NotRequired[bool]
    """A replica sees only the host's system folders and its own."""
    strict: NotRequired[bool]
    """
    Whether a worker refuses to start a replica if a `${NAME}` has no value, if it can't
    enforce a limit, or if it can't follow the project's Python version, lock file or indexes.
    It also enables `${NAME:-}`. The leader sets this field in new versions that have a
    reference, a limit or packages, once all nodes are new enough.
    """
    volumes: NotRequired[dict[str, Volume]]
    """Folders that outlive replicas, by name."""
