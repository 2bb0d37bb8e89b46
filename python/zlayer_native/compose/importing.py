"""Maps a Compose project to services and jobs."""

import copy
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, cast

import yaml

from zlayer_native.compose import (
    builds,
    deploy,
    docker_defaults,
    keys,
    kinds,
    need_effects,
    needs,
    program,
    routes,
)
from zlayer_native.compose.binds import Binds
from zlayer_native.compose.choices import Choices
from zlayer_native.compose.document import Document
from zlayer_native.compose.draft import Draft, Notes
from zlayer_native.compose.exposure import exposure
from zlayer_native.compose.image_checks import add_image_checks
from zlayer_native.compose.images import Images, ReadConfig
from zlayer_native.compose.isolation import check_isolation
from zlayer_native.compose.mounts import Mounts
from zlayer_native.compose.networks import Networks
from zlayer_native.compose.ports import Ports
from zlayer_native.compose.project_files import ProjectFiles
from zlayer_native.compose.publishing import set_published
from zlayer_native.compose.reading import STAND_IN, Project
from zlayer_native.compose.secret_lock import Holders, holders_in, moved_names
from zlayer_native.compose.secret_names import SecretNames
from zlayer_native.compose.secrets import Secret, Secrets, allow_on_command_line
from zlayer_native.compose.stores import store_port
from zlayer_native.errors import ConfigError
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars import labels
from zlayer_native.model.services import Service
from zlayer_native.model.text.yaml_text import ReadableDumper

#: The order of the keys in the output.
_ORDER = (
    *(
        "name",
        "kind",
        "image",
        "image_build",
        "pull",
        "init",
        "exec",
        "args",
        "user",
        "workdir",
        "needs",
    ),
    *("replicas", "count", "retries", "backoff", "select", "arch", "place", "resources"),
    *("env", "env_from_secret", "allow_plaintext", "files", "mounts", "volumes"),
    *("network", "aliases", "hostname", "ports", "publish"),
    *("health", "route", "restart", "update", "disconnect", "stop", "logs"),
)
#: The ports of PostgreSQL, MySQL and MongoDB, which store passwords in their data.
_DATABASE_PORTS = (5432, 3306, 27017)
#: Top-level Compose keys that are converted together with the services that use them.
_OF_SERVICES = frozenset({"name", "services", "networks", "volumes", "secrets", "configs"})


@dataclass(frozen=True)
class Imported:
    """The result of an import.

    Attributes:
        documents: the services and jobs, without passwords.
        notes: a line for each key that has no equivalent, or means something else here.
        secrets: the secrets that the documents refer to.
        has_data: whether the project has volumes, whose data stays with Docker.
        exposed: lines that say what the host's network opens to other machines.
        holders: the services of each secret, for the lock file.
        data_folders: the project's folders that became named volumes, for the lock file.
    """

    documents: list[Document]
    notes: list[str]
    secrets: list[Secret]
    has_data: bool
    exposed: list[str]
    holders: Holders = field(default_factory=dict)
    data_folders: Collection[str] = ()

    def text(self, *, allow_unicode: bool = False) -> str:
        """Return the documents as one YAML file, by default in ASCII."""
        return yaml.dump_all(
            self.documents, Dumper=_Dumper, sort_keys=False, width=1000, allow_unicode=allow_unicode
        )


def import_project(
    project: Project,
    beside: Path | None = None,
    *,
    is_private: bool = True,
    read_config: ReadConfig | None = None,
    earlier: Holders | None = None,
    data_folders: Collection[str] = (),
    choices: Choices | None = None,
) -> Imported:
    """Map a project.

    Args:
        project: what Compose has read.
        beside: paths of mounted files are relative to this folder, or else absolute.
        is_private: use private networks, and not the host's.
        read_config: with `is_private`, finds the images' health checks and variables.
        earlier: the `holders` of the previous import. Their names go to no other service.
        data_folders: those of the previous import. They stay named volumes.
        choices: the user's options.

    Raises:
        ConfigError: it has no services, or one that can't be declared here, or a choice does not
            fit it.
    """
    _check_names(project)
    services, choices = project.model["services"], choices or Choices()
    kinds.check_choices(choices, services)
    check_isolation(project.model, choices.outbound)
    built = builds.builds_of(services) if choices.registry else ()
    images = Images(services, read_config if is_private else None, built)
    earlier = earlier or {}
    contested: set[str] = set()
    moved: set[str] = set()
    while True:
        names = SecretNames(project.model["name"], contested | moved)
        secrets = Secrets(project, names)
        imported = _convert(
            project, secrets, images, beside, choices, data_folders, is_private=is_private
        )
        holders = holders_in(imported.documents)
        if newly_contested := names.contested():
            contested |= newly_contested
        elif newly_moved := moved_names(earlier, holders):
            moved |= newly_moved
        else:
            # Otherwise the last of these services would return to the name, and to its old value.
            retired: Holders = {name: {} for name in contested}
            return replace(imported, holders=earlier | retired | holders)


def _convert(
    project: Project,
    secrets: Secrets,
    images: Images,
    beside: Path | None,
    choices: Choices,
    data_folders: Collection[str],
    *,
    is_private: bool,
) -> Imported:
    services, notes = project.model["services"], Notes()
    drafts = [
        Draft(name, copy.deepcopy({**service}), notes, {"name": name})
        for name, service in services.items()
    ]
    ports = Ports()
    routed: set[tuple[str, str]] = set()
    for draft in drafts:
        draft.take("profiles")
        draft.store_port = store_port(draft.name, services)
        kinds.set_kind(draft, services, choices, by_name=is_private)
    if choices.registry is not None:
        builds.carry_over(drafts, project.model, builds.check_registry(choices.registry), beside)
    if is_private:
        Networks(project.model).carry_over(drafts)
        set_published(drafts, project.model)
        add_image_checks(drafts, images)
    for draft in drafts:
        program.set_image(draft, project.model["name"])
        program.set_command(draft, secrets)
        program.set_health(draft, secrets)
        program.set_restart(draft)
        program.set_stop(draft)
        deploy.set_replicas(draft)
        deploy.set_update(draft)
        deploy.set_resources(draft)
        deploy.set_logs(draft)
        ports.carry_over(draft)
        routes.carry_over(draft, ports, routed)
    files = ProjectFiles(project, secrets, beside)
    binds = Binds(project, files, choices.shipped, data_folders)
    mounts = Mounts(project, files, binds, prefixes_all=is_private)
    mounts.carry_over(drafts)
    for draft in drafts:
        deploy.prevent_overlap(draft)
        if draft.store_port in _DATABASE_PORTS and not draft.is_job:
            secrets.set_apart(draft, [service for service in drafts if service is not draft])
    (needs.carry_over_in_networks if is_private else needs.carry_over)(drafts, ports)
    exposed = [] if is_private else exposure(drafts, ports)
    ports.check([draft for draft in drafts if not draft.networks])
    need_effects.settle_waits(drafts, services)
    need_effects.settle_variables(drafts, images)
    docker_defaults.note_missing(drafts, project.model)
    advice = keys.ADVICE if is_private else keys.ADVICE_ON_HOST
    for draft in drafts:
        allow_on_command_line(draft)
        kinds.note_if_one_time(draft, services[draft.name])
        if draft.peek("network_mode") == "host":
            draft.take("network_mode")
        for key, text in keys.left_out(draft.left, advice):
            draft.note(key, text)
    _note_project(project, notes, is_private=is_private)
    documents = [_document(draft) for draft in drafts]
    if problems := [problem for document in documents for problem in _problems(document, project)]:
        raise ConfigError("\n".join(problems), problems=problems)
    lines = [
        STAND_IN.sub(lambda service: f"${project.stand_ins[service[0]]}", n) for n in notes.lines()
    ]
    used = [*secrets.used.values()]
    return Imported(
        documents, lines, used, mounts.has_data, exposed, data_folders=binds.data_folders
    )


def _check_names(project: Project) -> None:
    services = project.model.get("services")
    if not services:
        hint = "; choose their profiles with --profile" if project.written.get("services") else ""
        raise ConfigError(f"the Compose file starts no service{hint}")
    if bad := [name for name in services if not labels.is_name(name)]:
        raise ConfigError(
            f"services can't have the names {', '.join(bad)}: rename them in the Compose file"
            f" (expected {labels.NAME_EXPECTED})"
        )


def _note_project(project: Project, notes: Notes, *, is_private: bool) -> None:
    model = project.model
    for key in model.keys() - _OF_SERVICES:
        if not key.startswith("x-"):  # Extension keys (`x-…`) only hold YAML anchors.
            notes.add(key, "", f"left out; {keys.UNKNOWN}")
    for key, network in () if is_private else model.get("networks", {}).items():
        defaults: tuple[object, ...] = (None, {}, f"{model['name']}_{key}")
        if any(value not in defaults for value in (network or {}).values()):
            notes.add("networks", key, f"left out; {keys.ADVICE_ON_HOST['networks']}")
    for name in sorted(project.written.get("services", {}).keys() - model["services"].keys()):
        notes.add("profiles", name, "left out; to import it, name its profile with --profile")
    written = json.dumps(project.written)
    for name in project.blank:
        # Any other name may be the tail of a password that contains `$`, so it is not shown.
        is_meant = re.search(rf'\$\{{{name}\b|[" =]\${name}\b', written) and name == name.upper()
        text = "not set, so Compose put in an empty text; a `$` that is meant as such is `$$`"
        notes.add("variables", name if is_meant else "one inside a value", text)


def _document(draft: Draft) -> Document:
    entries = sorted(draft.document.items(), key=lambda item: _ORDER.index(item[0]))
    filled = {key: value for key, value in entries if value not in (None, "", [], {})}
    return cast("Document", filled)


def _problems(document: Document, project: Project) -> Iterator[str]:
    name = document["name"]
    hidden = [(key, STAND_IN.search(json.dumps(value))) for key, value in document.items()]
    for key, values in hidden:
        if values:
            variable = project.stand_ins[values[0]]
            advice = "if it is no password, rename it"
            yield f"{name}: {key} has the variable {variable}, and can't take a secret; {advice}"
            return
    keywords: Mapping[str, Any] = document  # The model checks which of them its kind has.
    try:
        (Job if document.get("kind") == "job" else Service)(**keywords)
    except ConfigError as error:
        blank = "; some variables are not set" if project.blank else ""
        yield from (f"{name}: {problem}{blank}" for problem in error.problems or [str(error)])


class _Dumper(ReadableDumper):
    """Writes short lists and blocks on one line, and variables on a line each."""

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_scalar(self, tag: str, value: str, style: Any = None) -> yaml.ScalarNode:
        # YAML 1.2 has numbers that PyYAML takes for text, such as `1e3`.
        if tag.endswith(":str") and re.fullmatch(r"[-+]?[\d.]+[eE][-+]?\d+|0o\d+|\d+", value):
            style = "'"
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)

    def represent_sequence(self, tag: str, sequence: Any, flow_style: Any = None) -> Any:
        return super().represent_sequence(tag, sequence, flow_style or _is_short(sequence))

    def represent_mapping(self, tag: str, mapping: Any, flow_style: Any = None) -> Any:
        is_flat = not any(
            isinstance(value, dict) or key.isupper() for key, value in mapping.items()
        )
        is_short = is_flat and "name" not in mapping and _is_short(mapping)
        return super().represent_mapping(tag, mapping, flow_style or is_short)


def _is_short(collection: Sequence[Any] | Mapping[str, Any]) -> bool:
    text = json.dumps(collection)
    return len(text) <= 90 and "\\n" not in text
