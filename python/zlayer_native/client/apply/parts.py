"""The services and jobs of one `apply`, as they are read from files or given by a program."""

import functools
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple, cast

from zlayer_native.client.following.read_backend import Changed, Kind, Shown
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.origin import source_of
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.applications.submission import Submission
from zlayer_native.model.documents.documents import STDIN
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.packing.repository import commit_of
from zlayer_native.model.reporting.origins import Layer, Origin
from zlayer_native.model.reporting.origins import Path as KeyPath
from zlayer_native.model.reporting.problems import PROBLEMS_MAX, ConfigProblem, report, shown
from zlayer_native.model.scalars.labels import is_name
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.services.reading import Declared, checked, declared_twice, read_declared
from zlayer_native.model.workload.spellings import means_job
from zlayer_native.model.workload.workload import Workload
lazy from zlayer_native.client.generated.documents import JobShown, ServiceShown
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.packing.packing import Packed


class Shipment(NamedTuple):
    """A declaration with its local paths replaced, and the files to upload for it."""

    workload: Workload
    artifact: "Packed | None" = None
    inputs: "Packed | None" = None


@dataclass
class Part:
    """One service or job that is being applied."""

    #: Initially as declared; `shipping.prepare` replaces its local paths.
    shipment: Shipment
    #: The line of each key; empty unless it comes from a file.
    places: Mapping[KeyPath, Origin] = field(default_factory=dict)
    #: The file that declares it, and then its `env_file`s.
    files: Sequence[str] = ()
    #: Real paths of the files that this command leaves out of the artifact.
    left_out: frozenset[str] = frozenset()
    note: "(VersionNote | None)" = None
    #: For a job: the tasks to which its run is limited, as returned by `only_text`.
    only: str | None = None
    #: The existing service or job with this name, or None.
    current: Shown | None = None
    #: The artifact as this command packs it, which is used if the part gets a new version. It is
    #: set only while `shipment` holds another command's packing of the same folder; see the module
    #: `shipping`.
    if_changed: Shipment | None = None
    #: The response to its dry run.
    planned: Changed = field(init=False, repr=False, compare=False)
    warnings: list[str] = field(default_factory=list)

    @property
    def workload(self) -> Workload:
        """The declaration."""
        return self.shipment.workload

    @property
    def name(self) -> str:
        """The name of the service or job."""
        return self.workload.name

    @property
    def kind(self) -> Kind:
        """The API collection that it belongs to: `services` or `jobs`."""
        return "jobs" if isinstance(self.workload, Job) else "services"

    @property
    def current_service(self) -> ServiceShown | None:
        """`current`, if this part is a service."""
        return cast("ServiceShown | None", self.current) if self.kind == "services" else None

    @property
    def current_job(self) -> JobShown | None:
        """`current`, if this part is a job."""
        return cast("JobShown | None", self.current) if self.kind == "jobs" else None

    @property
    def origin(self) -> Origin:
        """The file and line of its name. Only a part from a file has one."""
        return self.places[("name",)]

    def problem(self, key: str, text: str) -> ConfigProblem:
        """Return a problem at the line of a key such as `route.host`."""
        if key == "message":
            return ConfigProblem((key,), text)
        path = (*key.split(".", 1),) if key.startswith("files.") else (*key.split("."),)
        origin = self.places.get(path) or self.places.get(path[:1]) or self.origin
        return ConfigProblem(path, text, origin=origin)


@dataclass(frozen=True)
class ApplyOptions:
    """The options of an `apply`.

    Attributes:
        dry_run: change nothing.
        force: a changed job may cancel the queued runs of other owners.
        accept_volumes: the volumes that may start empty after a rename, or get others' data.
        if_revision: the revision that the service or job must have; 0 if it must not exist.
        converges: as `zlayerd apply` does, send nothing for a part that is up to date, and retry
            an unchanged job whose last run did not succeed.
        only: run only these tasks, as from `only_text`; `choosing` picks the job.
        on_packed: called with the name of each part that has a local artifact, before any upload.
        store: uploads a file for a part, in place of the backend's `store`.
        submission: identifies this apply, which is submitted when its options are made.
    """

    dry_run: bool = False
    force: bool = False
    accept_volumes: Sequence[str] = ()
    if_revision: int | None = None
    converges: bool = False
    only: str | None = None
    on_packed: "Callable[[str, Packed], None]" = lambda *_: None
    store: "Callable[[str, Packed], Awaitable[object]] | None" = None
    submission: Submission = field(init=False)

    def __post_init__(self) -> None:
        if isinstance(self.accept_volumes, str):
            raise TypeError("accept_volumes takes a list of names")
        for name in self.accept_volumes:
            if not is_name(name) or "." in name:
                expected = "the name of a volume in its file, such as data"
                raise ConfigError(f"--accept-volume: got {shown(name)}; expected {expected}")
        object.__setattr__(self, "submission", Submission(is_dry_run=self.dry_run))


def error_of(problems: Sequence[ConfigProblem]) -> ConfigError:
    """Return one `ConfigError` for problems that already have their file and line."""
    files = dict.fromkeys(problem.origin.name for problem in problems if problem.origin)
    return report(problems, Layer(), what=", ".join(files) or "apply")


def read_application_parts(sources: Sources, message: str) -> list[Part]:
    """Read the services and jobs for `zlayerd apply`. Their YAML files stay out of artifacts.

    Raises:
        ConfigError: with a line for each problem.
    """
    parts: dict[str, Part] = {}
    problems, commit = [*sources.problems], functools.cache(commit_of)
    for document in sources.documents:
        if len(problems) > PROBLEMS_MAX:
            break
        model: Any = Job if means_job(document.data.get("kind")) else Service
        for result in checked(document, model):
            if isinstance(result, ConfigProblem):
                problems.append(_with_job_as_expected_kind(result))
            elif first := parts.get(result.service.name):
                problems.append(declared_twice(result, first.origin))
            else:
                parts[result.service.name] = part = _part_of(result)
                part.left_out = sources.files
                part.note = {
                    **(part.note or {}),
                    "message": message,
                    "commit": commit(Path(document.path).parent),
                }
    if problems:
        raise sources.error(problems)
    return [*parts.values()]


def _with_job_as_expected_kind(problem: ConfigProblem) -> ConfigProblem:
    """Add `job` to the values that an error about a document's `kind` lists as expected."""
    if problem.path == ("kind",) and problem.expected.startswith("one of service"):
        return replace(problem, expected=f"{problem.expected}, job")
    return problem


def read_file_parts(paths: Sequence[str], model: type[Workload]) -> list[Part]:
    """Read services or jobs from files and folders; raises like `read_application_parts`."""
    return [*map(_part_of, read_declared(paths, model))]


def of_one(
    given: Workload | Mapping[str, Any] | str | os.PathLike[str], model: type[Workload]
) -> Part:
    """Prepare a service or job object for an apply; raises like `read_application_parts`."""
    if isinstance(given, model):
        return Part(Shipment(given))
    if isinstance(given, Workload):
        raise ConfigError(f"{given.name} is a {given.noun}: use cluster.{given.noun}s.apply")
    if isinstance(given, Mapping):
        return Part(Shipment(model(**given)))
    first, *others = read_file_parts([path := os.fspath(given)], model)
    if others:
        names = ", ".join(part.name for part in (first, *others))
        raise ConfigError(
            f"{path} has several {model.noun}s ({names}): use `cluster.apply`, or load them with"
            f" `read_{model.noun}s` and apply each one"
        )
    return first


def _part_of(declared: Declared[Any]) -> Part:
    part = Part(
        Shipment(declared.service), declared.places, declared.files, warnings=[*declared.warnings]
    )
    if declared.files and declared.files[0] != STDIN:
        part.note = {"source": source_of(Path(declared.files[0]))}
    return part
