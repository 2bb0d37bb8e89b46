"""Images of PostgreSQL, Redis and nginx, made of this machine's programs."""

import shutil
from pathlib import Path

from tests.cluster.containers.registry import Registry, busybox, libraries_of, with_libraries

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
ACCOUNTS = {
    "/etc/passwd": b"root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n"
    b"nobody:x:65534:65534::/:/bin/false\n",
    "/etc/group": b"root:x:0:\npostgres:x:999:\nnobody:x:65534:\n",
}
#: `$ANSWER` is a directive. nginx resolves a name in it only once, at its start.
_NGINX = b"""#!/bin/sh -e
mkdir -p /var/lib/nginx
cat >/nginx.conf <<END
daemon off; user app; pid /nginx.pid; events {}
http {
  access_log off;
  server { listen 80; location / { $ANSWER; } }
  server { listen 81; return 200 admin; }
}
END
exec nginx -e stderr -c /nginx.conf
"""


def push_postgres(registry: Registry) -> None:
    programs = Path(shutil.which("postgres") or "").resolve().parent
    version = programs.parent.name
    home, share = f"/usr/lib/postgresql/{version}", f"usr/share/postgresql/{version}"
    servers = [programs / name for name in ("postgres", "initdb", "pg_ctl")]
    clients = [Path(home, "bin", name) for name in ("psql", "pg_isready", "pg_dump")]
    setpriv = Path(shutil.which("setpriv") or "")
    files = {f"{home}/bin/{path.name}": path for path in (*servers, *clients)}
    for name in ("plpgsql.so", "dict_snowball.so"):
        files[f"{home}/lib/{name}"] = programs.parent / "lib" / name
    for name in ("postgres.bki", "timezonesets", "tsearch_data", "extension", "*.s[qa]*", "*.txt"):
        files |= {
            f"/{share}/{path.name}": path for path in (programs.parents[4] / share).glob(name)
        }
    files |= {"/usr/local/bin/setpriv": setpriv, **libraries_of(*servers, *clients, setpriv)}
    registry.push(
        "library/postgres:18",
        {**busybox(), **ACCOUNTS},
        {**files, "/entrypoint": _ENTRYPOINT, "/usr/share/zoneinfo/.keep": b""},
        Entrypoint=["/entrypoint"],
        Cmd=["postgres"],
        Env=[f"PATH={home}/bin:/bin", "PGDATA=/var/lib/postgresql/18/docker"],
        StopSignal="SIGINT",
        Volumes={"/var/lib/postgresql": {}},
    )


def push_redis(registry: Registry) -> str:
    programs = with_libraries("redis-server", "redis-cli")
    command = ["redis-server", "--protected-mode", "no", "--save", ""]
    return registry.push("redis:7", busybox(), programs, Cmd=command, User="app")


def push_nginx(registry: Registry) -> str:
    files = {**with_libraries("nginx"), "/start": _NGINX}
    return registry.push("nginx:1", busybox(), files, Cmd=["/start"], StopSignal="SIGQUIT")
