"""Maps the keys and values of Compose, Kubernetes, Nomad, systemd and supervisord to ours."""

import json
import re
import shlex

from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.redaction import looks_secret, redacted

#: Nodes report their architecture as `uname -m` does.
ARCHITECTURES = {"amd64": "x86_64", "x64": "x86_64", "x86-64": "x86_64", "arm64": "aarch64"}

#: Values of `restart.on`, by their spellings in lower case.
RESTART_POLICIES = {
    **dict.fromkeys(("always", "unless-stopped"), "always"),
    **dict.fromkeys(("failure", "on-failure", "on_failure", "onfailure"), "failure"),
    **dict.fromkeys(("never", "no"), "never"),
}

#: For each block of the file, maps our keys to the keys that other tools use for the same thing.
#: Their keys are in lower case, without `_` and `-`.
_KEYS: dict[Path, dict[str, tuple[str, ...]]] = {
    (): {
        "exec": ("command", "cmd", "args", "entrypoint", "execstart"),
        "name": ("containername",),
        "env": ("environment",),
        "ports": ("expose",),
        "network": ("networks", "networkmode"),
        "replicas, resources or update": ("deploy",),
        "env_from_secret or files": ("secrets",),
        "needs": ("dependson", "after", "requires"),
        "a document for each service, with `name`, separated by ---": ("services",),
        "workdir": ("workingdir", "workingdirectory", "directory", "cwd"),
        "replicas": ("instances", "numprocs", "scale"),
        "health": ("healthcheck", "check", "livenessprobe", "readinessprobe"),
        "select": ("nodeselector", "constraint", "constraints"),
        "restart": ("restartpolicy", "autorestart"),
        "resources.cpu": ("cpus",),
        "resources.memory": ("memlimit", "memorymax"),
        "stop.signal": ("stopsignal", "killsignal"),
        "stop.timeout": ("stopgraceperiod", "killtimeout", "stopwaitsecs", "timeoutstopsec"),
    },
    ("health",): {
        "exec": ("test", "command"),
        "http": ("path", "httpget"),
        "every": ("interval", "periodseconds"),
        "failures": ("retries", "failurethreshold"),
        "start_within": ("startperiod", "initialdelayseconds"),
    },
    ("resources",): {
        "cpu and memory directly below resources": ("requests", "reservations"),
        "cpu and memory directly below resources, with limit: hard": ("limits",),
        "devices: {gpu: 1}": ("gpu", "gpus"),
    },
    ("restart",): {"on": ("condition", "policy"), "give_up": ("attempts", "maxattempts")},
}

#: Overrides for jobs. An empty tuple removes a key that jobs don't have.
_JOB_KEYS: dict[Path, dict[str, tuple[str, ...]]] = {
    (): {
        "count": ("replicas", "completions", "ntasks", "tasks", "array", "instances"),
        "parallel": ("parallelism", "concurrency"),
        "retries": ("backofflimit", "maxretries", "retry", "attempts"),
        "timeout": ("activedeadlineseconds", "timelimit", "time", "deadline"),
        "schedule": ("cron", "periodic"),
        "keep_for": ("ttlsecondsafterfinished",),
        **dict.fromkeys(("replicas", "health", "restart"), ()),
    },
    ("schedule",): {
        "zone": ("timezone", "tz"),
        "overlap": ("concurrencypolicy", "prohibitoverlap"),
        "catch_up": ("startingdeadlineseconds",),
    },
}

#: What people write for `kind: job`, in lower case.
_JOB_KINDS = ("job", "jobs", "cronjob", "cron", "batch", "task", "oneshot")

#: Examples of the maps that other tools write as lists.
MAPS: dict[Path, str] = {
    ("env",): "{NAME: value, OTHER: value}",
    ("ports",): "{http: 8080, admin: auto}",
    ("resources", "devices"): "{gpu: 1}",
}

#: Syntax that needs a shell. `${NAME}` does not.
_SHELL_SYNTAX = re.compile(r"[|&;<>`*\n]|\$(?!\{)|^\w+=")
#: Longest command line that a message quotes.
_COMMAND_CHARACTERS_MAX = 200


def our_key(path: Path, noun: str, *, has_image: bool = False) -> str | None:
    """Return what to write for another tool's key; None if the key is not known."""
    typed = re.sub("[-_]", "", str(path[-1])).lower()
    known = _KEYS.get(path[:-1], {})
    if noun == "job":
        known = known | _JOB_KEYS.get(path[:-1], {})
    if has_image and len(path) == 1:  # `exec` would drop the image's entrypoint.
        known = {"args": ("command", "cmd")} | known
    return next((ours for ours, theirs in known.items() if typed in theirs), None)


def means_job(kind: object) -> bool:
    """Whether a value of `kind` is `job`, or was meant to be."""
    return isinstance(kind, str) and re.sub("[-_ ]", "", kind).lower() in _JOB_KINDS


def as_words(command: object) -> str | None:
    """Return a command line as the list that `exec` takes; None if it can't be quoted safely."""
    if not isinstance(command, str) or len(command) > _COMMAND_CHARACTERS_MAX:
        return None
    if looks_secret(command) or redacted(command) != command:
        return None
    try:
        words = ["sh", "-c", command] if _SHELL_SYNTAX.search(command) else shlex.split(command)
    except ValueError:
        return None
    return json.dumps(words) if words else None
