"""The keys that services and jobs share: what to run, with which resources, and where."""

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal, Self

from pydantic import BeforeValidator, Field, model_validator
from pydantic_core import PydanticCustomError

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.validation.fields import Name, Switch, choice
from zlayer_native.model.workload.allow import Grants
from zlayer_native.model.workload.artifact import Artifact, from_text
from zlayer_native.model.workload.blocks import Block, Disconnect, Logs, Place, Resources, Stop
from zlayer_native.model.workload.fields import (
    AbsolutePath,
    Account,
    Arch,
    Build,
    Function,
    Mode,
    Os,
    Port,
    SelectorText,
    Text,
    Variable,
    Words,
)
from zlayer_native.model.workload.files import (
    FileName,
    FileSource,
    SecretName,
    SecretVariable,
    file_errors,
)
from zlayer_native.model.workload.image import PROCESS_1_STOP_TIMEOUT, Reference, image_errors
from zlayer_native.model.workload.image_build import ImageBuild, from_context
from zlayer_native.model.workload.keep import KeptPath, keep_errors
from zlayer_native.model.workload.mounts import Mounts, mount_errors
from zlayer_native.model.workload.network_fields import Networks
from zlayer_native.model.workload.requirements import PackageList, PythonVersion, Requirements
from zlayer_native.model.workload.volumes import Volumes

#: Errors, each with the key that it is reported at.
type Errors = Iterator[tuple[Path, PydanticCustomError]]


def as_list(value: object) -> object:
    """Read a single string as a list of one item."""
    return [value] if isinstance(value, str) else value


class Workload(Block):
    """Base of `Service` and `Job`.

    Attributes:
        name: unique name; services and jobs share one set of names.
        artifact: the folder or file that holds the program, relative to the service or job file;
            replicas start in it. A string is short for `artifact.path`.
        requirements: Python packages that each worker installs: a requirements file,
            `pyproject.toml` or `Pipfile` in the artifact, or a list.
        extra_requirements: packages that are installed beside `requirements`, such as
            `[gunicorn]`. The versions that `requirements` pins or locks are kept.
        python_version: the Python that the packages are installed for, such as `3.12` or
            `">=3.12,<3.14"`. A node that lacks it runs no replica. By default, the artifact's
            `.python-version`, `runtime.txt` and `requires-python` choose it.
        build: a command that each worker runs once in the artifact, after it has installed the
            requirements. Each replica gets a copy of the built folder. Of the declared variables,
            the command gets only `PATH` and those that it mentions. Without an artifact, the
            command serves as a check: it runs in a folder with the non-secret `files`, and what it
            writes is discarded.
        exec: the program and its arguments; they are not passed through a shell.
        python: `module:function` in place of `exec`; it runs in a separate process with the
            worker's interpreter.
        image: the container image that replicas run in, such as `registry.example.com/redis:7`.
            `exec` is then optional, and replaces the image's entrypoint.
        image_build: how `apply --build` builds the image, which it then pushes to `image`. A string
            is short for `image_build.context`.
        args: arguments for the image's entrypoint, in place of its command.
        image_secret: name of the secret with the registry's login: `USER:PASSWORD`, or Docker's
            `config.json`.
        image_digests: the digests that the image's tag resolved to, by architecture; the cluster
            sets this key.
        init: whether an init process runs as the container's process 1. With `false`, the image's
            program is process 1, as s6-overlay requires, and all other processes are killed when it
            exits. Process 1 ignores a stop signal for which it has no handler, so `false` lowers
            the default of `stop.timeout` to 10s.
        pull: when the image's tag is resolved to digests. `always` resolves it at each `apply`.
            `once` keeps the digests until you change `image` or run `apply --pull`.
        sandbox: run the host's programs, but hide most of the host's files. A replica sees system
            folders such as `/usr` and `/etc` read-only, and can write to its own folder, artifact,
            volumes and `/tmp`.
        user: the account that replicas run as, with its groups and home folder; by default the
            project's account. With `image`, you can also write `USER:GROUP`.
        workdir: working directory, as an absolute path; by default a folder for each slot.
        umask: the replicas' umask, in octal digits such as `027`.
        needs: services that must be healthy, and jobs that must have succeeded, before this service
            or job starts.
        env: environment variables: `{GREETING: hello, WORKERS: "4"}`.
        env_from_secret: environment variables whose values come from secrets. `{DB_PASSWORD: db}`
            sets `DB_PASSWORD` to the value of the secret `db`.
        files: files that each replica gets in the folder `$REPLICA_FILES`. Each entry maps a file
            name to its source: `{from: PATH}`, `{secret: NAME}`, `{text: …}` or `{base64: …}`. With
            `image` or `sandbox`, add `at` to also mount the file read-only at that path:
            `{app.conf: {from: app.conf, at: /etc/app.conf}}`. Add `mode` for other permissions than
            read-only, such as `mode: "555"` for a script.
        allow_plaintext: names of variables, `files` and commands (such as `exec`) that may have a
            password in them, and of variables with secrets that may appear on a command line.
        mounts: local files and folders that each `apply` ships, by their paths in the container:
            `{/entrypoint.sh: ./entrypoint.sh, /etc/app: ./conf}`; only with `image` or `sandbox`.
            Executable files stay executable.
        volumes: folders that outlive replicas, by name: `{data: {}, models: {host: /data/models}}`.
            A replica finds each folder's path in `$VOLUME_<NAME>`. A job's volumes must set
            `shared` or `host`.
        keep: files and folders in the artifact that the program writes, and that outlive replicas:
            `[db.sqlite3, media/]`. End a folder with `/`. They live in the volume `NAME-kept`,
            which all replicas share, and so the replicas run on one node.
        keep_with: the service whose volume has the paths of `keep`, as for its migration; by
            default this one. `settings_from` sets it.
        allow: what each replica may do in the cluster with its own identity, as a list of grants:
            `[services:read, "kv:rw:api/"]`.
        select: run only on nodes whose labels match this selector, written as for `zlayerd node ls
            --selector`.
        os: operating system of the node, such as `linux`.
        arch: architecture of the node, such as `x86_64` or `aarch64`; `amd64` and `arm64` mean the
            same.
        ports: the ports that a replica listens on, by name. Each is a number, or `auto` for a free
            port from the worker's setting `services.ports`, by default 20000 to 29999. With
            `network`, the ports are open on the replica's own address, not on its node's.
        network: a private network of the project, or a list of up to 8; only with `image` or
            `sandbox`. A replica reaches the services of its networks by name, and can also connect
            to outside addresses. Without this key, replicas use their node's network.
    """

    #: `service` or `job`, for messages.
    noun: ClassVar[str]

    name: Name
    kind: str
    artifact: Annotated[
        Artifact | None, BeforeValidator(from_text, json_schema_input_type=Artifact | str | None)
    ] = None
    requirements: Requirements | None = None
    extra_requirements: PackageList = ()
    python_version: PythonVersion | None = None
    build: Build | None = None
    exec: Words | None = None
    python: Function | None = None
    image: Reference | None = None
    image_build: Annotated[
        ImageBuild | None,
        BeforeValidator(from_context, json_schema_input_type=ImageBuild | str | None),
    ] = None
    args: tuple[Text, ...] = ()
    image_secret: SecretName | None = None
    image_digests: dict[Arch, Reference] = Field(default_factory=dict)
    init: Switch = True
    pull: Annotated[Literal["always", "once"], choice("always", "once")] = "always"
    sandbox: Switch = False
    user: Account | None = None
    workdir: AbsolutePath | None = None
    umask: Mode | None = None
    needs: Annotated[tuple[Name, ...], BeforeValidator(as_list)] = ()
    env: dict[Variable, Text] = Field(default_factory=dict)
    env_from_secret: dict[SecretVariable, SecretName] = Field(default_factory=dict)
    files: dict[FileName, FileSource] = Field(default_factory=dict)
    allow_plaintext: Annotated[tuple[Variable, ...], BeforeValidator(as_list)] = ()
    mounts: Mounts = Field(default_factory=dict)
    volumes: Volumes = Field(default_factory=dict)
    keep: Annotated[tuple[KeptPath, ...], BeforeValidator(as_list)] = ()
    keep_with: Name | None = None
    allow: Grants = ()
    select: SelectorText | None = None
    os: Os | None = None
    arch: Arch | None = None
    place: Place = Place()
    resources: Resources = Resources()
    ports: dict[Name, Port] = Field(default_factory=dict)
    network: Networks = ()
    stop: Stop = Stop()
    disconnect: Disconnect = Disconnect()
    logs: Logs = Logs()

    @model_validator(mode="after")
    def _default_stop_timeout(self) -> Self:
        if not self.init:
            self._set_default("stop", "timeout", PROCESS_1_STOP_TIMEOUT)
        return self

    def _set_default(self, block: str, key: str, value: str) -> None:
        """Set a key of a block whose default depends on other keys, unless it is declared."""
        if key not in (declared := getattr(self, block)).model_fields_set:
            object.__setattr__(self, block, declared.model_copy(update={key: value}))
            self.model_fields_set.add(block)

    def _commands(self) -> Iterator[tuple[Path, tuple[str, ...]]]:
        """Yield each command line, with its key."""
        if self.exec:
            yield ("exec",), self.exec
        if self.build:
            yield ("build",), self.build
        if self.args:
            yield ("args",), self.args

    def _own_variables(self) -> tuple[str, ...]:
        """Return the variables that the cluster sets only for this kind: services, or jobs."""
        return ("REPLICA_DIR",)

    def _driver_errors(self, keys: tuple[str, ...], expected: str) -> Errors:
        """Yield an error unless exactly one of the keys says what is run."""
        drivers = [key for key in keys if getattr(self, key)]
        if len(drivers) > 1 or not (drivers or self.image):
            message = f"{' and '.join(drivers)} exclude each other"
            error = field_error(message if drivers else "there is nothing to run", expected)
            yield (drivers[-1] if drivers else "exec",), error

    def _requirements_errors(self) -> Errors:
        if isinstance(self.requirements, str) and self.artifact is None:
            message = "a file of requirements is read from the artifact, and there is none"
            yield (
                ("requirements",),
                field_error(message, "artifact beside it, or a list of packages"),
            )
        if self.extra_requirements and self.requirements is None:
            message = "there are no requirements to add them to"
            yield ("extra_requirements",), field_error(message, "requirements in its place")

    def _shared_errors(self) -> Errors:
        if self.build and self.artifact is None and not self.files:
            message = "a build runs in the artifact, and there is none"
            yield ("build",), field_error(message, "artifact beside it, or files for it to check")
        for name, volume in self.volumes.items():
            if self.kind == "job" and volume.host is None and not volume.shared:
                message = "a job can't have a named volume of its own"
                yield (
                    ("volumes", name),
                    field_error(message, "shared: true, host: PATH, or outputs"),
                )
            if volume.shared and volume.host is not None:
                reason = "a path of the host is no shared volume"
                yield ("volumes", name, "shared"), field_error(reason, "either shared or host")
            elif volume.shared and self.kind == "per_node":
                reason = "a shared volume is on one node, so a per_node service can't have it"
                yield (
                    ("volumes", name, "shared"),
                    field_error(reason, "host: PATH, or kind: service"),
                )
            if volume.at is not None and not (self.image or self.sandbox):
                message = "only a container can have a volume at another path"
                yield ("volumes", name, "at"), field_error(message, "image or sandbox with it")
        yield from image_errors(vars(self))
        yield from mount_errors(vars(self))
        yield from keep_errors(vars(self))
        if self.network and not (self.image or self.sandbox):
            reason = "only a container can be in a private network"
            yield ("network",), field_error(reason, "image or sandbox: true with it")
        for name, port in self.ports.items():
            other = next(
                other_name for other_name, other_port in self.ports.items() if other_port == port
            )
            if port != "auto" and other != name:
                yield (
                    ("ports", name),
                    field_error(f"{port} is the port {other}, too", "another one"),
                )
        if self.place.max_per_zone and self.place.over is None:
            message = "the label that tells zones apart is missing"
            yield (
                ("place", "max_per_zone"),
                field_error(message, "over beside it, such as over: zone"),
            )
        yield from file_errors(self.env, self.env_from_secret, self.files)
