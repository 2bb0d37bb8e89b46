"""The shop of docs/tutorials/web-team.md: an API, a migration and a worker. It has no login."""

import json
import os
import sys
import threading
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs
from wsgiref.types import StartResponse, WSGIEnvironment

import psycopg

_thread = threading.local()


def sql(query: str, *values: str) -> psycopg.Cursor[Any]:
    """Run a statement. `PGHOST` and `PGDATABASE` say where, and each thread keeps a connection."""
    if not hasattr(_thread, "db") or _thread.db.closed:
        user, password = (
            Path("/run/secrets", name).read_text().strip() for name in ("db-user", "db-password")
        )
        _thread.db = psycopg.connect(user=user, password=password, autocommit=True)
    cursor: psycopg.Cursor[Any] = _thread.db.execute(query, values)
    return cursor


def application(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
    """List the latest orders; a POST adds one first."""
    answer: dict[str, object] = {"version": os.environ["VERSION"]}
    # The probe passes while the database is down, because a restart would not help.
    if request["PATH_INFO"] != "/ready":
        if request["REQUEST_METHOD"] == "POST":
            for item in parse_qs(request["wsgi.input"].read(1000).decode()).get("item", ()):
                sql("INSERT INTO orders (item) VALUES (%s)", item)
        latest = sql("SELECT item FROM orders ORDER BY id DESC LIMIT 10")
        answer["orders"] = [item for (item,) in latest]
    body = f"{json.dumps(answer)}\n".encode()
    respond("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return [body]


def migrate() -> None:
    """Bring the schema up to date."""
    sql("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, item text, shipped timestamptz)")


def work() -> None:
    """Ship new orders."""
    while True:
        sql("UPDATE orders SET shipped = now() WHERE shipped IS NULL")
        time.sleep(1)


if __name__ == "__main__":
    {"migrate": migrate, "work": work}[sys.argv[1]]()
