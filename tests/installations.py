"""What the package requires, and the small installation of `requirements/worker.txt`."""

import os
import tomllib
from pathlib import Path

from packaging.requirements import Requirement

ROOT = Path(__file__).parent.parent
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


def _by_name(lines: list[str]) -> dict[str, Requirement]:
    found = (Requirement(line) for line in lines if line and not line.startswith("#"))
    return {requirement.name: requirement for requirement in found}


REQUIRED = _by_name(PYPROJECT["project"]["dependencies"])
OF_WORKERS = _by_name((ROOT / "requirements" / "worker.txt").read_text().splitlines())
#: Modules that the small installation lacks.
LEFT_OUT = frozenset(name.replace("-", "_") for name in REQUIRED.keys() - OF_WORKERS.keys())
#: Modules of the packages that macOS and Windows do not get.
ONLY_ON_LINUX = frozenset(
    {"grpcio": "grpc", "protobuf": "google"}.get(name, name.replace("-", "_"))
    for name, one in REQUIRED.items()
    if one.marker and not one.marker.evaluate({"sys_platform": "darwin"})
)


def path_without(folder: Path, modules: frozenset[str] = LEFT_OUT) -> str:
    """Make and return a PYTHONPATH with which some modules can't be imported.

    Subprocesses inherit it, which a hook in `sys.meta_path` would not do.
    """
    folder.mkdir()
    for name in modules:
        error = f"ModuleNotFoundError('No module named {name}', name={name!r})"
        (folder / f"{name}.py").write_text(f"raise {error}\n")
    return os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))
