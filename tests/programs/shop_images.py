"""The images of docs/tutorial-application.md, made of this machine's programs."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

from tests.cluster.containers.registry import Files, Registry, busybox

#: What the entrypoint of postgres:18 does: as root, it gives the data folder, which lies below the
#: volume, to its account. As that account it makes the database, with a server that has only a
#: socket. Then the real server takes its place as process 1.
_ENTRYPOINT = b"""#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA" /var/run/postgresql
  chown -R postgres "$PGDATA" /var/run/postgresql
  chmod 700 "$PGDATA"
  exec /usr/local/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "${POSTGRES_PASSWORD:?}" | initdb --no-sync -E UTF8 -U "$POSTGRES_USER" --pwfile /dev/stdin
  echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >> "$PGDATA/postgresql.conf"
  pg_ctl -o "-c listen_addresses=" -t 300 -w start
  psql -U "$POSTGRES_USER" -d postgres -c "CREATE DATABASE $POSTGRES_USER"
  pg_ctl -m fast -t 300 -w stop
fi
exec "$@"
"""
_ACCOUNTS = {
    "/etc/passwd": b"root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n"
    b"nobody:x:65534:65534::/:/bin/false\n",
    "/etc/group": b"root:x:0:\npostgres:x:999:\nnobody:x:65534:\n",
}
#: Changes of `shop.py`, by tag: a worker that crashes, and a migration that fails.
_FAULTS = {
    "3": ("SET shipped =", "SET no_such_column ="),
    "4": ("CREATE TABLE IF NOT EXISTS orders", "DROP TABLE no_such_table --"),
}


def push_postgres(registry: Registry) -> None:
    programs = Path(shutil.which("postgres") or "").resolve().parent
    version = programs.parent.name
    home, share = f"/usr/lib/postgresql/{version}", f"usr/share/postgresql/{version}"
    servers = [programs / name for name in ("postgres", "initdb", "pg_ctl")]
    clients = [Path(home, "bin", name) for name in ("psql", "pg_isready", "pg_dump")]
    setpriv = Path(shutil.which("setpriv") or "")
    files = {f"{home}/bin/{one.name}": one for one in (*servers, *clients)}
    for name in ("plpgsql.so", "dict_snowball.so"):
        files[f"{home}/lib/{name}"] = programs.parent / "lib" / name
    for name in ("postgres.bki", "timezonesets", "tsearch_data", "extension", "*.s[qa]*", "*.txt"):
        files |= {f"/{share}/{one.name}": one for one in (programs.parents[4] / share).glob(name)}
    files |= {"/usr/local/bin/setpriv": setpriv, **_libraries(*servers, *clients, setpriv)}
    registry.push(
        "library/postgres:18",
        {**busybox(), **_ACCOUNTS},
        {**files, "/entrypoint": _ENTRYPOINT, "/usr/share/zoneinfo/.keep": b""},
        Entrypoint=["/entrypoint"],
        Cmd=["postgres"],
        Env=[f"PATH={home}/bin:/bin", "PGDATA=/var/lib/postgresql/18/docker"],
        StopSignal="SIGINT",
        Volumes={"/var/lib/postgresql": {}},
    )


def push_shop(registry: Registry, source: Path, wheels: Path, scratch: Path) -> None:
    """Stores the tags 1 to 4, as the Dockerfile in `source` would build them."""
    command = json.loads((source / "Dockerfile").read_text().rpartition("CMD ")[2])
    base = {**busybox(), **_ACCOUNTS, **_python(wheels, scratch)}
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
    libraries = _libraries(program, *copy.glob("lib-dynload/*.so"), *copy.glob("psycopg*/*.so"))
    return {"/python": home, "/bin/python": program, **libraries}


def _libraries(*binaries: Path) -> dict[str, Path]:
    listed = subprocess.run(["ldd", *binaries], capture_output=True, text=True, check=False).stdout
    names = re.findall(r"(/\S+) \(0x", listed)
    return {name: Path(name).resolve() for name in names if ".libs/" not in name}
