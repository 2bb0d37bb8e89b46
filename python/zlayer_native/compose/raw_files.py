"""Reads Compose files as plain YAML, for when `docker compose config --no-interpolate` fails.

The result only helps to find variables, passwords and profiles. Compose still says what they mean.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml


def read_raw(files: Sequence[Path]) -> dict[str, Any]:
    """Merge files that Compose has parsed, without following `include` or `extends`.

    Raises:
        ValueError: they do not have the form of Compose files.
    """
    project: Any = {}
    try:
        for file in files:
            for node in yaml.compose_all(file.read_bytes(), yaml.SafeLoader):
                project = _merged(project, _plain(node))
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError("not YAML") from error
    if not isinstance(project, dict):
        raise ValueError("not a mapping")
    for key in ("services", "secrets", "configs"):
        block = project.get(key) or {}
        if not isinstance(block, dict):
            raise ValueError(f"{key} is not a mapping")
        project[key] = {name: value for name, value in block.items() if isinstance(value, dict)}
    return project


def _plain(node: yaml.Node) -> Any:
    """Return a node with every scalar as text, and without tags such as `!override`."""
    if node.tag in ("tag:yaml.org,2002:null", "!reset"):
        return None
    if isinstance(node, yaml.MappingNode):
        yaml.constructor.SafeConstructor().flatten_mapping(node)
        return {str(key.value): _plain(value) for key, value in node.value}
    return [*map(_plain, node.value)] if isinstance(node, yaml.SequenceNode) else node.value


def _merged(earlier: Any, later: Any) -> Any:
    if isinstance(earlier, dict) and isinstance(later, dict):
        return earlier | {key: _merged(earlier.get(key), value) for key, value in later.items()}
    if isinstance(earlier, list) and isinstance(later, list):
        return earlier + later
    return earlier if later is None else later
