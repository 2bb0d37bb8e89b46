"""The parts of Compose's normalised model that the importer reads, for the type checker.

Compose has validated the model, and has expanded the short forms. The mappings may have more keys
than these. A key that is only read by its path, with `Draft.peek` or `Draft.take`, is not listed.
"""

from typing import Literal, Required, TypedDict

#: The keys that declare files at the top level, and that mount them in a service.
type FileKind = Literal["secrets", "configs"]


class Model(TypedDict, total=False):
    """The answer of `docker compose config`."""

    name: Required[str]
    services: Required[dict[str, Service]]
    networks: dict[str, Network | None]
    volumes: dict[str, Volume | None]
    secrets: dict[str, File]
    configs: dict[str, File]


class Service(TypedDict, total=False):
    """An entry of `services`."""

    image: str
    build: Build
    platform: str
    entrypoint: list[str] | None
    command: list[str] | None
    environment: dict[str, str | None]
    healthcheck: Healthcheck
    restart: str
    deploy: Deploy
    depends_on: dict[str, Dependency]
    container_name: str
    user: str
    working_dir: str
    network_mode: str
    networks: Attachments
    ports: list[Port]
    expose: list[str | int]
    volumes: list[Mount]
    volumes_from: list[str]


class Build(TypedDict, total=False):
    """A service's `build`."""

    context: str
    dockerfile: str
    target: str
    args: dict[str, str | None]


class Healthcheck(TypedDict, total=False):
    """A service's `healthcheck`."""

    test: list[str]
    disable: bool


class Deploy(TypedDict, total=False):
    """A service's `deploy`."""

    restart_policy: RestartPolicy


class RestartPolicy(TypedDict, total=False):
    """A service's `deploy.restart_policy`."""

    condition: str


class DeviceRequest(TypedDict, total=False):
    """An entry of a service's `gpus` or `deploy.resources.reservations.devices`."""

    capabilities: list[str]
    count: int
    device_ids: list[str]
    driver: str
    options: dict[str, str]


class Dependency(TypedDict, total=False):
    """An entry of a service's `depends_on`."""

    condition: Literal["service_started", "service_healthy", "service_completed_successfully"]
    required: bool
    restart: bool


class Attachment(TypedDict, total=False):
    """An entry of a service's `networks`."""

    aliases: list[str]


Attachments = dict[str, Attachment | None]


class Port(TypedDict, total=False):
    """An entry of a service's `ports`."""

    target: Required[int]
    published: str | int
    host_ip: str
    protocol: str


class Mount(TypedDict, total=False):
    """An entry of a service's `volumes`. An anonymous volume has no `source`."""

    type: Required[str]
    source: str
    target: Required[str]
    read_only: bool
    consistency: str
    bind: MountOptions
    volume: MountOptions
    #: The importer adds this to a mount from `volumes_from`: the service that declares it.
    owner: str


class MountOptions(TypedDict, total=False):
    """A mount's `bind` or `volume`."""

    subpath: str


class FileMount(TypedDict, total=False):
    """An entry of a service's `secrets` or `configs`."""

    source: Required[str]
    target: str


class Network(TypedDict, total=False):
    """An entry of the top-level `networks`."""

    name: str
    driver: str
    driver_opts: dict[str, str]
    internal: bool


class Volume(TypedDict, total=False):
    """An entry of the top-level `volumes`."""

    name: str
    driver: str
    driver_opts: DriverOptions
    external: bool


class DriverOptions(TypedDict, total=False):
    """The `driver_opts` of a volume of the `local` driver."""

    device: str
    o: str


class File(TypedDict, total=False):
    """An entry of the top-level `secrets` or `configs`."""

    name: str
    file: str
    environment: str
    content: str


class Written(TypedDict, total=False):
    """The model before its variables are replaced. It may still have short forms."""

    services: dict[str, WrittenService]
    secrets: dict[str, File | None]
    configs: dict[str, File | None]


class WrittenService(TypedDict, total=False):
    """An entry of `services` in `Written`."""

    environment: dict[str, str | None] | list[str] | None
