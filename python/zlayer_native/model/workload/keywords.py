"""Written by tools/gen_keys.py from the models. Do not edit."""

from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Any, Literal, Required, TypedDict

from pydantic import BaseModel


class ServiceKeywords(TypedDict, total=False):
    """The keywords of `Service`. None leaves a key unset."""

    name: Required[str]
    kind: Literal["service", "per_node"] | None
    artifact: Mapping[str, Any] | BaseModel | str | PathLike[str] | None
    requirements: str | Sequence[str] | None
    extra_requirements: Sequence[str] | None
    python_version: str | None
    build: Sequence[str] | None
    exec: Sequence[str] | None
    python: str | None
    image: str | None
    image_build: Mapping[str, Any] | BaseModel | None
    args: Sequence[str] | None
    image_secret: str | None
    image_digests: Mapping[str, Any] | None
    init: bool | None
    pull: Literal["always", "once"] | None
    sandbox: bool | None
    user: str | None
    workdir: str | None
    umask: str | int | None
    needs: Sequence[str] | None
    env: Mapping[str, Any] | None
    env_from_secret: Mapping[str, Any] | None
    files: Mapping[str, Any] | None
    allow_plaintext: Sequence[str] | None
    mounts: Mapping[str, Any] | None
    volumes: Mapping[str, Any] | None
    keep: Sequence[str] | None
    keep_with: str | None
    allow: Sequence[str] | None
    select: str | None
    os: str | None
    arch: str | None
    place: Mapping[str, Any] | BaseModel | None
    resources: Mapping[str, Any] | BaseModel | None
    ports: Mapping[str, Any] | None
    network: Sequence[str] | None
    stop: Mapping[str, Any] | BaseModel | None
    disconnect: Mapping[str, Any] | BaseModel | None
    logs: Mapping[str, Any] | BaseModel | None
    replicas: int | None
    singleton: bool | None
    attached: bool | None
    aliases: Sequence[str] | None
    hostname: str | None
    publish: Sequence[str] | Sequence[str | int] | None
    disposable: Sequence[str] | None
    health: Mapping[str, Any] | BaseModel | None
    route: Mapping[str, Any] | BaseModel | None
    certificates: Mapping[str, Any] | None
    restart: Mapping[str, Any] | BaseModel | str | None
    update: Mapping[str, Any] | BaseModel | None


class JobKeywords(TypedDict, total=False):
    """The keywords of `Job`. None leaves a key unset."""

    name: Required[str]
    kind: Literal["job"] | None
    artifact: Mapping[str, Any] | BaseModel | str | PathLike[str] | None
    requirements: str | Sequence[str] | None
    extra_requirements: Sequence[str] | None
    python_version: str | None
    build: Sequence[str] | None
    exec: Sequence[str] | None
    python: str | None
    image: str | None
    image_build: Mapping[str, Any] | BaseModel | None
    args: Sequence[str] | None
    image_secret: str | None
    image_digests: Mapping[str, Any] | None
    init: bool | None
    pull: Literal["always", "once"] | None
    sandbox: bool | None
    user: str | None
    workdir: str | None
    umask: str | int | None
    needs: Sequence[str] | None
    env: Mapping[str, Any] | None
    env_from_secret: Mapping[str, Any] | None
    files: Mapping[str, Any] | None
    allow_plaintext: Sequence[str] | None
    mounts: Mapping[str, Any] | None
    volumes: Mapping[str, Any] | None
    keep: Sequence[str] | None
    keep_with: str | None
    allow: Sequence[str] | None
    select: str | None
    os: str | None
    arch: str | None
    place: Mapping[str, Any] | BaseModel | None
    resources: Mapping[str, Any] | BaseModel | None
    ports: Mapping[str, Any] | None
    network: Sequence[str] | None
    stop: Mapping[str, Any] | BaseModel | None
    disconnect: Mapping[str, Any] | BaseModel | None
    logs: Mapping[str, Any] | BaseModel | None
    count: int | None
    each: (
        str
        | Sequence[str]
        | Mapping[str, Any]
        | PathLike[str]
        | Sequence[str | float | PathLike[str]]
        | None
    )
    parallel: int | None
    retries: int | None
    requeue: bool | None
    requeue_on: Sequence[Any] | None
    backoff: Mapping[str, Any] | BaseModel | None
    timeout: str | float | None
    priority: int | None
    preemptible: bool | None
    gang: bool | None
    schedule: Mapping[str, Any] | BaseModel | str | None
    needs_end: Mapping[str, Any] | None
    needs_tasks: Mapping[str, Any] | None
    serial_group: str | None
    keep_runs: int | None
    keep_for: str | float | None
    temporary: bool | None
    keep_results_for: str | float | None
    outputs: Sequence[str] | None
    checkpoint: Sequence[str] | None
    interactive: bool | None
    wait_for_reader: bool | None
