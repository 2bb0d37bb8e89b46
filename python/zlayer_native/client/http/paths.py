"""Paths of the API that several verbs use, also those whose last part is free text."""

from __future__ import annotations

import os
from urllib.parse import quote

from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.scalars.projects import typed

APPLICATIONS = "/api/v1/applications"
ARTIFACTS = "/api/v1/artifacts"
DRAIN_PREVIEW = "/api/v1/cluster/drain-preview"
NODES = "/api/v1/cluster/nodes"
SERVICES = "/api/v1/services"
JOBS = "/api/v1/jobs"
API_TOKENS = "/api/v1/cluster/api-tokens"
PROJECTS = "/api/v1/projects"
VALUES = "/api/v1/values"
VOLUMES = "/api/v1/volumes"
VOLUME_ADOPTION = "/api/v1/cluster/volumes/adopt"
VOLUME_CHECKS = "/api/v1/volume-checks"
LOCKS = "/api/v1/locks"
ROUTES = "/api/v1/routes"
SECRETS = "/api/v1/secrets"
SOURCES = "/api/v1/sources"


def workload_path(kind: str, name: str) -> str:
    """Return the path of one of the `services`, `jobs` or `applications`.

    Raises:
        ApiError: none can have this name.
    """
    if not is_name(name):
        why = f"there is no such {kind[:-1]}: a name is {NAME_EXPECTED}"
        project, own = typed(name)
        hint = f"use {own} with --project {project}" * is_name(own)
        raise ApiError(why, status=404, code=f"{kind[:-1]}_not_found", hint=hint)
    return f"/api/v1/{kind}/{name}"


def value_path(key: str) -> str:
    """Return the path of a key."""
    return f"{VALUES}/{_segment(key)}"


def volume_path(name: str) -> str:
    """Return the path of a volume."""
    return f"{VOLUMES}/{_segment(name)}"


def lock_path(name: str) -> str:
    """Return the path of a lock."""
    return f"{LOCKS}/{_segment(name)}"


def api_token_path(name: str) -> str:
    """Return the path of an API token."""
    return f"{API_TOKENS}/{_segment(name)}"


def project_path(name: str) -> str:
    """Return the path of a project."""
    return f"{PROJECTS}/{_segment(name)}"


def secret_path(name: str) -> str:
    """Return the path of a secret."""
    return f"{SECRETS}/{_segment(name)}"


def _segment(name: str) -> str:
    """Make one part of a path out of any text. HTTP clients would resolve a plain `.` or `..`."""
    return name.replace(".", "%2E") if name in (".", "..") else quote(os.fsencode(name), safe="")
