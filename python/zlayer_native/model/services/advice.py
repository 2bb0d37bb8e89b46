"""Warnings about a service or job that is valid but may not do what its author expects."""

from __future__ import annotations

import re
from collections.abc import Iterator

from zlayer_native.model.reporting.origins import Path, dotted
from zlayer_native.model.reporting.problems import ODD_SPACE
from zlayer_native.model.scalars import units
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.workload import spellings
from zlayer_native.model.workload.variables import (
    port_variable,
    referenced_variables,
    variable_warnings,
)
from zlayer_native.model.workload.workload import Workload

#: No program runs in less memory; a smaller number was probably meant as mebibytes.
_MEMORY_BYTES_MIN = 1024 * 1024
#: The end of a variable's name that suggests a secret. `TOKEN_TTL` and `PASSWORD_FILE` don't.
_SECRET_NAME = re.compile(
    r"(PASSW(OR)?D|PASSPHRASE|SECRET|TOKEN|CREDENTIALS|(API|ACCESS|PRIVATE|SECRET|SIGNING)_?KEY"
    r"|_PASS|_PWD)$",
    re.IGNORECASE,
)
#: A URL with a literal password.
_SECRET_URL = re.compile(r"://[^/:@\s]*:(?!\$\{)[^/@\s]+@")
#: Prefixes of variables that bundlers read only while they build.
_BUNDLED = ("VITE_", "NEXT_PUBLIC_", "REACT_APP_", "VUE_APP_", "GATSBY_")


def advise(service: Workload) -> list[str]:
    """Return the warnings about a service or job, one line each."""
    return [
        *(_restart_warnings(service) if isinstance(service, Service) else ()),
        *_memory_warnings(service),
        *_program_name_warnings(service),
        *_whitespace_warnings(service),
        *_hard_limit_warnings(service),
        *_port_variable_warnings(service),
        *_read_only_warnings(service),
        *_build_variable_warnings(service),
        *_plaintext_secret_warnings(service),
        *_shared_gpu_warnings(service),
        *variable_warnings(service),
    ]


def _plaintext_secret_warnings(service: Workload) -> Iterator[str]:
    for name, value in service.env.items():
        is_literal = value and not value.startswith(("/", "${"))
        if (is_literal and _SECRET_NAME.search(name)) or _SECRET_URL.search(value):
            yield (
                f"env.{name} looks like a secret, and anyone who may read the service can see it:"
                " use `zlayerd secret put NAME` and env_from_secret"
            )
    for path, words in service._commands():
        for name in service.env_from_secret:
            if re.search(rf"(?<!\$)\$\{{{name}\}}", " ".join(words)):
                yield (
                    f"{dotted(path)} puts the secret ${{{name}}} on the command line, which every"
                    f" user of the node can see; in a shell script, write ${name}"
                )


def _shared_gpu_warnings(service: Workload) -> Iterator[str]:
    may_share = 0 < service.resources.devices.get("gpu", 0) <= 1 / 2
    if may_share and "LOCAL_RANK" in service._own_variables():
        yield (
            "tasks of this gang may share a GPU, which NCCL refuses, and then see fewer GPUs than"
            " there are local ranks: select the device LOCAL_RANK % torch.cuda.device_count()"
        )


def _restart_warnings(service: Service) -> Iterator[str]:
    if service.restart.on == "always":
        return
    ends = "ends" if service.restart.on == "never" else "ends with code 0"
    yield (
        f"restart.on: {service.restart.on} does not mean that it runs once: a replica that {ends}"
        " is replaced by a new one, so the program runs again; to run it once, use kind: job"
    )


def _memory_warnings(service: Workload) -> Iterator[str]:
    count = units.byte_count(service.resources.memory)
    if 0 < count < _MEMORY_BYTES_MIN:
        yield (
            f"resources.memory is only {count} bytes: a number without a unit counts bytes;"
            f" did you mean {count}MiB?"
        )


def _port_variable_warnings(service: Workload) -> Iterator[str]:
    names: dict[str, str] = {}
    for name in service.ports:
        if (other := names.setdefault(variable := port_variable(name), name)) != name:
            yield f"ports: {other} and {name} both set the variable {variable}: rename one"


def _hard_limit_warnings(service: Workload) -> Iterator[str]:
    resources = service.resources
    if resources.limit != "hard":
        return
    if not resources.cpu and not units.byte_count(resources.memory):
        yield "resources.limit: hard has no effect without resources.cpu or resources.memory"
    else:
        yield (
            "resources.limit: hard needs cgroup v2 controllers on the node; --wait and `ps`"
            " say where the limits are not enforced"
        )


def _read_only_warnings(service: Workload) -> Iterator[str]:
    for name, volume in service.volumes.items():
        if volume.read_only and not (service.image or service.sandbox):
            yield f"volumes.{name}.read_only is not enforced without image or sandbox"


def _build_variable_warnings(service: Workload) -> Iterator[str]:
    named, declared = (
        referenced_variables(service.build or ()),
        {*service.env, *service.env_from_secret},
    )
    for name in sorted(declared - named):
        if service.build and name.startswith(_BUNDLED):
            yield f"build does not get {name} unless it is named: [sh, -c, '{name}=${name} …']"
    for name in sorted(named - declared):
        if name.startswith(("PORT_", "REPLICA_", "TASK_", "VOLUME_", "ZLAYER_")):
            yield f"build names {name}, which it does not get: its result is shared by all replicas"


def _program_name_warnings(service: Workload) -> Iterator[str]:
    """Warn if a whole command line is given as the program's name."""
    for path, words in service._commands():
        if path == ("args",):
            continue
        if len(words) == 1 and " " in words[0]:
            meant = spellings.as_words(words[0]) or "a list with an item for each word"
            yield f"{dotted(path)} names one program with spaces in its name; did you mean {meant}?"
        elif words[0] in ("CMD", "CMD-SHELL"):
            yield f"{dotted(path)} runs a program named {words[0]}; begin with the program itself"


def _whitespace_warnings(service: Workload) -> Iterator[str]:
    texts: dict[Path, str] = {path: "".join(words) for path, words in service._commands()}
    texts |= {("env", name): value for name, value in service.env.items()}
    for path, text in texts.items():
        if ODD_SPACE.search(text):
            yield f"{dotted(path)} has a non-breaking space, which is passed on to the program"
