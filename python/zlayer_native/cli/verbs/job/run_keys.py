"""From the options of `zlayerd run` to the keys of its job."""

import contextlib
import os
import re
import shlex
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import Directory
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.kept_paths import kept_volume
from zlayer_native.model.workload import requirements_file
from zlayer_native.system.files.limited_input import read_limited
lazy from zlayer_native.client.generated.documents import Job, Volume
lazy from zlayer_native.model.workload.inputs import check_inputs, pack_inputs, read_inputs

#: Keys that `--like` takes from a service, beside its variables.
_OF_SERVICE: Final = ("artifact", "requirements", "files", "user", "workdir", "umask", "os", "arch")
_OF_CONTAINER: Final = ("image", "image_digests", "image_secret", "sandbox")
#: Seconds for which a run without results is kept: attached, and detached.
_KEPT_SECS = (3600, 86_400)
#: Runs its arguments, followed by the words of the task's line. `_quoted_words` has quoted each
#: word, so `eval` expands and executes nothing in them.
SPLITTER = ("sh", "-c", r'eval exec \"\$@\" "$TASK_INPUT"', "sh")


def retention_keys(keep_for: str | None, *, is_detached: bool) -> Job:
    """Return the keys that set how long the job is retained."""
    wanted = None if keep_for is None else options.seconds(keep_for, "--keep-for")
    plain = "1d" if is_detached else "1h"
    if wanted is not None and wanted < _KEPT_SECS[is_detached]:
        plain = f"{wanted}s"
    return {"temporary": True, "keep_for": plain, "keep_results_for": keep_for or "7d"}


def resolve_node_and_like(api: Api, job: Job, node: str | None, like: str | None) -> None:
    """Resolve `--node` and `--like` into job keys. Other options override the service's keys."""
    if node is not None:
        job["place"]["node"] = Directory(api).node(node)["id"]
    if like is not None:
        service = api.services_show(like)["spec"]
        own_names = job["env"].keys() | job["env_from_secret"].keys()
        for own, inherited in (
            (job["env"], service.get("env", {})),
            (job["env_from_secret"], service.get("env_from_secret", {})),
        ):
            own.update(item for item in inherited.items() if item[0] not in own_names)
        job |= _part(service, [key for key in _OF_SERVICE if service.get(key) and not job.get(key)])
        if allowed := service.get("allow_plaintext"):
            job["allow_plaintext"] = [*job.get("allow_plaintext", ()), *allowed]
        # Copy the needed services for their addresses. Skip needed jobs, so that a shell still
        # opens after a failed migration.
        if needed := [name for name in service.get("needs", ()) if _is_service(api, name)]:
            job["needs"] = [*job.get("needs", ()), *needed]
        if "image" not in job:
            job |= _part(service, [key for key in _OF_CONTAINER if key not in job])
        if "mounts" in service and job["artifact"] == service["artifact"]:
            job["mounts"] = service["mounts"]
        if "network" in service:
            job.setdefault("network", service["network"])
        # Copy the service's ports too, because its variables may refer to them.
        job["ports"] = {**dict.fromkeys(service["ports"], "auto"), **job.get("ports", {})}
        declared = service.get("volumes", {})
        if shared := {name: item for name, item in declared.items() if item.get("shared")}:
            job["volumes"] = shared | job.get("volumes", {})
        own_volumes = [name for name in declared if name not in shared]
        if "keep" in service and service["kind"] == "per_node":
            own_volumes.append(kept_volume(like))
        elif "keep" in service:
            job["keep"], job["keep_with"] = (
                service["keep"],
                service.get("keep_with") or service["name"],
            )
        if volumes := ", ".join(own_volumes):
            output.note(
                f"the task lacks the volumes of {like} ({volumes}):"
                f" `zlayerd exec {like} -- COMMAND` has them"
            )


def _part(service: Mapping[str, object], keys: Collection[str]) -> Job:
    """Return those of a service's keys, which mean the same in a job."""
    return cast("Job", {key: value for key, value in service.items() if key in keys})


def inputs_of(file: Path | None, count: int, *, split: bool = False) -> tuple[dict[str, Any], Any]:
    """Return the keys that say which tasks there are, and the file to upload for `--each`."""
    if file is None:
        return {"count": count}, None
    if count != 1:
        raise typer.BadParameter("--each can't be combined with --count")
    try:
        lines = read_inputs(Path("/dev/stdin") if str(file) == "-" else file)
        if split:
            lines = tuple(map(_quoted_words, lines))
            check_inputs(lines, str(file))
        return pack_inputs(lines)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--each") from None


def _quoted_words(line: str) -> str:
    try:
        return shlex.join(shlex.split(line))
    except ValueError as error:
        raise ValueError(f"can't split {line[:80]!r}: {str(error).lower()}") from None


def _is_service(api: Api, name: str) -> bool:
    try:
        return bool(api.services_show(name))
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return False


def port_of(word: str) -> tuple[str, Any]:
    """Read `NAME`, `NAME=NUMBER` or `NUMBER`. The server rejects any other value."""
    name, _, number = (f"p{word}={word}" if word.isdecimal() else word).partition("=")
    return name, int(number) if number.isdecimal() and len(number) < 10 else number or "auto"


def volumes_of(words: list[str], job: Job) -> dict[str, Volume]:
    """Read each `PATH[:AT][:ro]` as a folder of the host; they are named by number."""
    volumes: dict[str, Volume] = {}
    for number, word in enumerate(words, 1):
        if (match := re.fullmatch("(/[^:]*)(?::(/[^:]*))?(?::(ro|rw))?", word)) is None:
            message = (
                f"expected an absolute path on the node, as in /data:/mnt:ro, got {word[:80]!r}"
            )
            raise typer.BadParameter(message, param_hint="--volume")
        host = match[1]
        at = match[2]
        is_read_only = match[3] == "ro"
        if (at or is_read_only) and not (job.get("image") or job.get("sandbox")):
            message = "another path and ro need --image or --sandbox"
            raise typer.BadParameter(message, param_hint="--volume")
        volumes[str(number)] = {"host": host, "at": at, "read_only": is_read_only}
    return volumes


def gpus_of(gpu: str | None) -> dict[str, str]:
    """Return the devices that `--gpu` asks for."""
    return {} if gpu in (None, "0") else {"gpu": str(gpu)}


def variables_of(values: list[str]) -> dict[str, str]:
    """Read `NAME=VALUE`, and `NAME` for this process's own value."""
    variables = {}
    for value in values:
        name, equals, wanted = value.partition("=")
        if not equals and name not in os.environ:
            raise typer.BadParameter(f"{name} is not set; write {name}=VALUE", param_hint="--env")
        variables[name] = wanted if equals else os.environ[name]
    return variables


def requirements_of(file: str, artifact: Path | None) -> str | list[str]:
    """Return the job's `requirements`. A file in the artifact may be given by its local path."""
    if artifact is None:
        return _packages(file)
    path = Path(file)
    # `relative_to` raises ValueError for a file outside the artifact. The path is then passed on as
    # given, and the worker reports an error if it can't find the file.
    with contextlib.suppress(OSError, ValueError):
        if path.is_file() and (path.is_absolute() or not (artifact / path).exists()):
            return (path.parent.resolve().relative_to(artifact.resolve()) / path.name).as_posix()
    return file.replace(os.sep, "/")


def _packages(file: str) -> str | list[str]:
    """Return a local requirements file as a list, or its name if the file must be uploaded."""
    try:
        content = read_limited(Path(file).absolute(), requirements_file.FILE_BYTES_MAX)
        lines = requirements_file.lines_of(requirements_file.text_of(content, file))
    except OSError as error:
        raise typer.BadParameter(f"{file}: {error.strerror}", param_hint="--requirements") from None
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--requirements") from None
    names_files = re.compile(r"-[rc]|--(requirement|constraint)|(-e|--editable)?[\s=]*\.").match
    if re.search(r"(pyproject\.toml|setup\.(py|cfg)|(uv|poetry)\.lock)$", file) or any(
        names_files(line) and "://" not in line for line in lines
    ):
        message = f"{file} needs other files of its project: add --artifact {Path(file).parent}"
        raise typer.BadParameter(message, param_hint="--requirements")
    is_entry = re.compile(rf"(?!-|.* --)[ -~]{{1,{requirements_file.ENTRY_BYTES_MAX}}}").fullmatch
    is_list = len(lines) <= requirements_file.ENTRIES_MAX and all(map(is_entry, lines))
    return lines if is_list and not file.endswith(".toml") else Path(file).name
