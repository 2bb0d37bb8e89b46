"""Table of verbs, and the text of `zlayerd --help`. Neither needs typer, which loads slowly."""

lazy import shutil
lazy import textwrap

from zlayer_native.system.processes import exits

PROGRAM = "zlayerd"
SUMMARY = "A cluster manager for Linux: membership, services, jobs, locks and a key-value store."
HELP_OPTIONS = ("-h", "--help")

#: The verbs, grouped by their heading in `zlayerd --help`. Each entry has the verb's name, the
#: module below `verbs` that defines its `app`, and its summary.
_GROUPS = {
    "For everyone": (
        ("dev", "daemons.dev", "Run a server and three workers locally, with a live status table."),
        ("new", "new", "Write a service or job file for the project in this folder."),
        ("explain", "explain", "Describe the keys of service and job files."),
        ("status", "status", "Show a summary of the cluster's status."),
        ("ui", "ui", "Open the dashboard in a browser."),
        (
            "context",
            "access.context",
            "Save connection settings for clusters, and switch between them.",
        ),
        ("exec", "inside.exec", "Run a command in a replica or a running task."),
        ("cp", "inside.cp", "Copy files to or from a replica or a task."),
        ("port-forward", "inside.port_forward", "Make a replica's port reachable on this machine."),
        ("top", "inside.top", "Show the CPU and memory that replicas and tasks use."),
        ("secret", "access.secret", "Store, list and remove the secrets of services."),
    ),
    "For people who run jobs": (
        ("run", "job.run", "Run a command on the cluster, as if it were local."),
        ("sbatch", "job.sbatch", "Submit a script for Slurm as a job."),
        ("slurm", "slurm", "Install Slurm's commands: sbatch, srun, squeue and others."),
        ("job", "job", "Run jobs: single tasks, arrays, gangs and schedules."),
        ("queue", "job.queue", "Show what runs and what waits, in the scheduler's order."),
        ("usage", "job.usage", "Show reserved CPU, memory and GPU time by project and owner."),
    ),
    "For people who deploy services": (
        ("apply", "application", "Deploy the services and jobs of an application together."),
        ("app", "application.apps", "List, inspect, roll back and remove applications."),
        ("import", "importing", "Print the services and jobs that a Compose file describes."),
        ("service", "service", "Deploy services and manage their replicas."),
        ("volume", "volume", "List, copy, move and remove the named volumes of services."),
        ("route", "route", "List the hosts and paths that lead to services."),
        ("ingress", "ingress", "Print the service file that runs Traefik for all routes."),
    ),
    "For scripts that coordinate": (
        ("kv", "values.kv", "Read, write and watch keys and values."),
        ("lock", "values.lock", "Run a command while holding a lock."),
        ("elect", "values.elect", "Run a command on the elected machine only."),
    ),
    "For administrators of a cluster": (
        ("node", "node", "List, inspect, drain and remove nodes."),
        ("raft", "raft", "Manage servers, leadership and backups."),
        ("upgrade", "upgrade", "Install a new version on all machines, or go back."),
        ("project", "access.project", "Create and manage the projects that share a cluster."),
        ("token", "access.token", "Create, list, inspect and revoke join tokens."),
        (
            "api-token",
            "access.api_token",
            "Create, list, rotate and revoke tokens for the HTTP API.",
        ),
        (
            "client",
            "node.client_identities",
            "List and remove clients: programs that use the cluster but are not nodes.",
        ),
        ("ca", "access.ca", "Show and replace the CA that signs all certificates."),
        ("cert", "access.cert", "List certificates, when they expire, and who renews them."),
        ("events", "events", "Print or follow the cluster's event log."),
        ("clock", "clock", "Check the servers' clocks."),
        ("log-level", "log_level", "Change the log level of a running server."),
        ("debug", "debug", "Collect diagnostic information for a bug report."),
    ),
    "For administrators of a machine": (
        ("setup", "daemons.setup", "Set this machine up as a server or a worker, under systemd."),
        ("doctor", "daemons.doctor", "Check this machine, and print the commands that fix it."),
        ("server", "daemons.server", "Run a server."),
        ("worker", "daemons.worker", "Run a worker."),
        ("init", "daemons.init", "Create a cluster's ID, CA and keys without starting a server."),
        ("config", "daemons.config", "Validate or show a configuration, and list all keys."),
        ("systemd", "daemons.systemd", "Print unit files for systemd."),
        ("bench", "bench", "Benchmark heartbeats, commits and more on this machine."),
    ),
    "About this program": (
        ("version", "version", "Show version information."),
        ("completion", "completion", "Print a shell completion script."),
        ("man", "man", "Print a manual page, or write all of them."),
    ),
}
VERBS = tuple(verb for verbs in _GROUPS.values() for verb in verbs)
#: What `zlayerd slurm` installs and runs. They read their own options, as Slurm does.
SLURM_COMMANDS = ("sbatch", "srun", "salloc", "squeue", "sacct", "scancel", "scontrol", "sinfo")

_EXAMPLES = f"""\
Examples:
  {PROGRAM} dev
  {PROGRAM} run -n 3 -- hostname
  {PROGRAM} new
  {PROGRAM} apply --wait"""

#: The verbs that an installation for macOS or Windows refuses.
LINUX_VERBS = frozenset(
    {"bench", "config", "debug", "dev", "doctor", "elect", "init", "lock", "man", "server"}
    | {"setup", "systemd", "worker"}
)

#: Minimum and maximum width of typer's help, in columns.
_WIDTH_MIN, _WIDTH_MAX = 50, 78


def exit_codes() -> str:
    """Return the list of exit codes, with its heading."""
    lines = (f"{code:>5}  {meaning}" for code, meaning in exits.MEANINGS.items())
    return "\n".join(["Exit codes:", *lines])


def overview() -> str:
    """Return the text of `zlayerd --help`, in the layout of the verbs' own help."""
    width = max(_WIDTH_MIN, min(shutil.get_terminal_size().columns - 2, _WIDTH_MAX))

    def wrapped(first: str, text: str) -> str:
        return textwrap.fill(text, width, initial_indent=first, subsequent_indent=" " * len(first))

    longest = max(len(name) for name, _, _ in VERBS)

    def section(heading: str, rows: list[tuple[str, str]]) -> str:
        lines = (wrapped(f"  {name:{longest}}  ", summary) for name, summary in rows)
        return "\n".join([f"{heading}:", *lines])

    options = [
        (", ".join(HELP_OPTIONS), "Show this message, or after a command, that command's help."),
        ("--version", "Show the version and exit."),
    ]
    return "\n\n".join(
        [
            f"Usage: {PROGRAM} [OPTIONS] COMMAND [ARGS]...",
            wrapped("  ", SUMMARY),
            _EXAMPLES,
            section("Options", options),
            *(
                section(heading, [(name, summary) for name, _, summary in verbs])
                for heading, verbs in _GROUPS.items()
            ),
            exit_codes(),
        ]
    )
