"""The images of docs/tutorials/web-team.md, made of this machine's programs."""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

from tests.cluster.containers.registry import Files, Registry, busybox, libraries_of
from tests.cluster.network.images import ACCOUNTS

#: Changes of `shop.py`, by tag: a worker that crashes, and a migration that fails.
_FAULTS = {
    "3": ("SET shipped =", "SET no_such_column ="),
    "4": ("CREATE TABLE IF NOT EXISTS orders", "DROP TABLE no_such_table --"),
}


def push_shop(registry: Registry, source: Path, wheels: Path, scratch: Path) -> None:
    """Stores the tags 1 to 4, as the Dockerfile in `source` would build them."""
    command = json.loads((source / "Dockerfile").read_text().rpartition("CMD ")[2])
    base = {**busybox(), **ACCOUNTS, **_python(wheels, scratch)}
    for tag in "1234":
        code = (source / "shop.py").read_text().replace(*_FAULTS.get(tag, ("", "")))
        registry.push(
            f"shop:{tag}",
            base,
            {"/app/shop.py": code.encode()},
            Cmd=command,
            Env=["PATH=/bin", "PYTHONHOME=/python", f"VERSION={tag}"],
            User="nobody",
            WorkingDir="/app",
        )


def _python(wheels: Path, home: Path) -> Files:
    """Returns this interpreter, with gunicorn and psycopg beside its standard library."""
    library = Path(sysconfig.get_path("stdlib"))
    unused = shutil.ignore_patterns("__pycache__", "test", "config-*", "*-packages", "sitecust*")
    copy = shutil.copytree(library, home / "lib" / library.name, ignore=unused)
    for name in ("gunicorn", "packaging", "psycopg", "psycopg_binary", "typing_extensions"):
        for wheel in sorted(wheels.glob(f"{name}-*.whl"))[-1:]:
            with zipfile.ZipFile(wheel) as archive:
                archive.extractall(copy)
    # Files have no time in an image. Without bytecode for that, each start would compile them.
    for file in copy.rglob("*.py"):
        os.utime(file, (0, 0))
    program = Path(sys.executable).resolve()
    imports = "import gunicorn.app.wsgiapp, gunicorn.workers.gthread, psycopg, runpy"
    subprocess.run([program, "-c", imports], env={"PYTHONHOME": str(home)}, check=True)
    # Not the copies: an extension module may find its libraries relative to its own path.
    extensions = [*library.glob("lib-dynload/*.so"), *copy.glob("psycopg*/*.so")]
    libraries = libraries_of(program, *extensions)
    return {"/python": home, "/bin/python": program, **libraries}
