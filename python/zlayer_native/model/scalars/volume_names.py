"""The names of volumes.

A volume is identified by its service, its slot (the replica's number) and its name. A shared volume
belongs to no service, so it is recorded under a pseudo-service `_NAME`, with slot 0.
"""

from zlayer_native.model.scalars.projects import local_name, project_of, qualify


def shared_key(service: str, name: str) -> str:
    """Return the pseudo-service that owns a shared volume, in the project of `service`."""
    return qualify(project_of(service), f"_{name}")


def is_shared(service: str) -> bool:
    """Return whether a volume's service is the pseudo-service of a shared volume."""
    return local_name(service).startswith("_")


def volume_name(service: str, slot: int, name: str) -> str:
    """Return a volume's display name within its project."""
    return name if is_shared(service) else f"{local_name(service)}.{slot}.{name}"
