"""Warnings about a service or job that is valid but may not do what its author expects."""

from collections.abc import Iterator

from zlayer_native.model.reporting.origins import Path, dotted
from zlayer_native.model.reporting.problems import ODD_SPACE
from zlayer_native.model.scalars import units
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.workload import spellings
from zlayer_native.model.workload.variables import referenced_variables
from zlayer_native.model.workload.workload import Workload

#: No program runs in less memory; a smaller number was probably meant as mebibytes.
_MEMORY_BYTES_MIN = 1024 * 1024


def advise(service: Workload) -> list[str]:
    """Return the warnings about a service or job, one line each."""
    return [
        *(_restart_warnings(service) if isinstance(service, Service) else ()),
        *_memory_warnings(service),
        *_program_name_warnings(service),
        *_whitespace_warnings(service),
        *_hard_limit_warnings(service),
        *_build_variable_warnings(service),
        *_shared_gpu_warnings(service),
    ]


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


def _hard_limit_warnings(service: Workload) -> Iterator[str]:
    resources = service.resources
    if resources.limit == "hard" and not (resources.cpu or units.byte_count(resources.memory)):
        yield "resources.limit: hard has no effect without resources.cpu or resources.memory"


def _build_variable_warnings(service: Workload) -> Iterator[str]:
    named, declared = (
        referenced_variables(service.build or ()),
        {*service.env, *service.env_from_secret},
    )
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
