"""Runs the Python tests with the oldest or the newest dependencies that pyproject.toml allows.

    python tools/bounds.py lowest-direct [PYTEST ARGUMENTS]
    python tools/bounds.py highest [PYTEST ARGUMENTS]

Needs uv, and the core built in python/ (`make build`). Set UV_PYTHON for another interpreter
than this one.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

_ROOT = Path(__file__).resolve().parent.parent
#: Without the clusters of many processes: what depends on a library's version shows in the rest.
_TESTS = ["-n", "2", "--benchmark-disable", "--ignore=tests/cluster", "--ignore=tests/programs"]
#: Old libraries use names that were deprecated since; Python shows that to no user.
_WARNINGS = [
    "-Wignore::DeprecationWarning:typer",
    "-Wignore:'asyncio.iscoroutinefunction':DeprecationWarning",  # In uvloop and starlette.
]
#: Tests run these, and a developer's environment has them from elsewhere than the group `test`.
_PROGRAMS = ["mypy", "pip"]


def main(resolution: str, *arguments: str) -> int:
    """Install the dependencies and run pytest; return the exit code."""
    folder = _ROOT / "target" / "bounds" / resolution
    environment = {"UV_PYTHON": sys.executable, **os.environ, "VIRTUAL_ENV": str(folder)}

    def run(*command: str | Path) -> int:
        return subprocess.run(command, cwd=_ROOT, env=environment, check=False).returncode

    install = ["uv", "pip", "install", "--quiet", "--python", folder]
    if failed := run("uv", "venv", "--quiet", "--clear", folder):
        return failed
    # As an editable installation does: some tests start daemons with an empty environment.
    (packages,) = folder.glob("lib/python*/site-packages")
    (packages / "zlayer_native.pth").write_text(f"{_ROOT / 'python'}\n")
    # It has the entry point of the pytest plugin.
    (metadata,) = Path(sysconfig.get_path("purelib")).glob("zlayer_native-*.dist-info")
    shutil.copytree(metadata, packages / metadata.name)
    pins = folder / "pins.txt"
    resolve = ["uv", "pip", "compile", "--quiet", "--python", folder, "--resolution", resolution]
    # Versions that are older than this Python have no wheel for it, and some can't be built for it.
    resolve.append("--only-binary=:all:")
    return (
        run(*install, *_PROGRAMS, "--group", "test", "--group", "build", "--group", "protos")
        # Resolved alone and installed last: the tools' own requirements must not move a bound.
        or run(*resolve, "pyproject.toml", "--output-file", pins)
        or run(*install, "--no-deps", "-r", pins)
        or run("uv", "pip", "list", "--python", folder)
        or run(
            folder / "bin" / "pytest",
            "-q",
            "--failures-at-once",
            *_WARNINGS,
            *(arguments or _TESTS),
        )
    )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
