"""Job metadata ("facts") for `squeue` and `sacct`.

It is stored in the job's `env`, because the launcher's plan is a secret and can't be read back.
"""

import contextlib
import getpass
import os
import re
import sys
from collections.abc import Mapping
from typing import Literal, cast
lazy import grp

from zlayer_native.model.workload.variables import SBATCH_FACTS_PREFIX

#: The names of the facts. They are stored, in upper case.
Fact = Literal[
    "account", "array", "batch", "command", "comment", "constraint", "cpus_per_gpu",
    "cpus_per_task", "dependency", "error", "exclude", "exclusive", "gid", "gpus", "gpus_per_task",
    "group", "host", "input", "mem_per_gpu", "nodelist", "ntasks", "ntasks_per_node", "output",
    "partition", "qos", "requeue", "uid", "user", "wckey",
]  # fmt: skip

#: Maximum length of an array's indices, and of any other value, so that all fit into `env`.
ARRAY_CHARS_MAX, _CHARS_MAX = 16_000, 1_000
#: Characters that `env` would expand or reject, and the backslash that is used to escape them.
_SPECIAL = re.compile(r"[\\$\x00-\x1f\ud800-\udfff]")


def login_name() -> str:
    """Return the caller's login name, which is the fact `user`; empty if it has none."""
    try:
        return getpass.getuser()
    except KeyError, OSError, ImportError:  # An account without a name, as in a container.
        return ""


def account_facts() -> dict[Fact, str]:
    """Return the facts `uid`, `gid` and `group` of the caller, as far as its system has them."""
    facts: dict[Fact, str] = {}
    if sys.platform != "win32":
        facts |= {"uid": str(os.getuid()), "gid": str(os.getgid())}
        with contextlib.suppress(KeyError):
            facts["group"] = grp.getgrgid(os.getgid()).gr_name
    return facts


def written_facts(facts: Mapping[Fact, str]) -> dict[str, str]:
    """Return the variables that store metadata such as `user`; omit empty or overlong values."""
    env = {}
    for name, value in facts.items():
        escaped = _SPECIAL.sub(lambda match: f"\\u{ord(match[0]):04x}", value)
        if 0 < len(escaped.encode()) <= (ARRAY_CHARS_MAX if name == "array" else _CHARS_MAX):
            env[SBATCH_FACTS_PREFIX + name.upper()] = escaped
    return env


def read_facts(env: Mapping[str, str]) -> dict[Fact, str]:
    """Return the facts in a job's `env`. A job that 0.3.0 submitted has none."""
    return {
        cast("Fact", name.removeprefix(SBATCH_FACTS_PREFIX).lower()): re.sub(
            r"\\u([0-9a-f]{4})", lambda match: chr(int(match[1], 16)), value
        )
        for name, value in env.items()
        if name.startswith(SBATCH_FACTS_PREFIX)
    }
