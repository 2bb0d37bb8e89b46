"""Builds entries of a Compose model."""

from typing import Any


def volume(source: str, target: str = "/data", **keys: Any) -> dict[str, Any]:
    return {"type": "volume", "source": source, "target": target, **keys}


def port(number: int, **keys: Any) -> dict[str, Any]:
    return {"target": number, "published": str(number), "protocol": "tcp", **keys}
