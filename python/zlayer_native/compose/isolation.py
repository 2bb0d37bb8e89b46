"""Refuses a service whose outgoing connections Compose restricts, because a cluster does not."""

from collections.abc import Collection

from zlayer_native.compose import schema
from zlayer_native.errors import ConfigError


def check_isolation(model: schema.Model, allowed: Collection[str]) -> None:
    """Raise `ConfigError` with a line for each such service that is not among the `allowed`."""
    problems = [
        f"{name}: {restriction}, but here it would connect to any address directly; to accept"
        f" that, import with --allow-outbound {name}"
        for name, service in model["services"].items()
        if name not in allowed and (restriction := _restriction(service, model))
    ]
    if problems:
        raise ConfigError("\n".join(problems), problems=problems)


def _restriction(service: schema.Service, model: schema.Model) -> str | None:
    """Describe how Docker restricts the outgoing connections of a service; None if it does not."""
    match service.get("network_mode", "").split(":"):
        case ["host" | "bridge" | "default"]:
            return None
        case ["none"]:
            return "`network_mode: none` cuts it off from all networks"
        case ["service" | "container", other]:
            return (
                f"`network_mode` sends its traffic through {other}, which may be a VPN or a proxy"
            )
        case [""]:
            declared = model.get("networks", {})
            keys = service.get("networks") or ["default"]
            is_internal = all((declared.get(key) or {}).get("internal") for key in keys)
            return "all its networks have `internal: true`" if is_internal else None
        case _:
            return "its `network_mode` names a network of Docker, which may be internal"
