"""The service or job that the importer writes, for the type checker.

The API's `Service` and `Job` allow every form of a key. These types have only the form that the
importer writes, so its converters can read each other's results without telling forms apart.
"""

from typing import Literal, Required, TypedDict

from zlayer_native.client.generated import documents as api

#: An entry of `files`. It has one of `from`, `text` and `secret`.
File = TypedDict(
    "File", {"from": str, "text": str, "secret": str, "mode": str, "at": str}, total=False
)


class Volume(TypedDict, total=False):
    """An entry of `volumes`."""

    at: Required[str]
    host: str
    read_only: bool
    seed: bool
    shared: bool


class Document(TypedDict, total=False):
    """A service or a job."""

    name: Required[str]
    kind: Literal["job", "per_node"]
    image: str
    image_build: api.ImageBuild
    pull: Literal["once"]
    init: bool
    exec: list[str]
    args: list[str]
    user: str | None
    workdir: str | None
    needs: list[str]
    replicas: int
    count: int
    retries: int
    backoff: api.Backoff
    select: str
    arch: str
    place: api.Place
    resources: api.Resources
    env: dict[str, str]
    env_from_secret: dict[str, str]
    allow_plaintext: list[str]
    files: dict[str, File]
    mounts: dict[str, api.Mount | str]
    volumes: dict[str, Volume]
    network: str | list[str]
    aliases: list[str]
    hostname: str
    ports: dict[str, int]
    publish: list[str]
    health: api.Health
    route: api.Route
    restart: api.Restart
    update: api.Update
    disconnect: api.Disconnect
    stop: api.Stop
    logs: api.Logs
