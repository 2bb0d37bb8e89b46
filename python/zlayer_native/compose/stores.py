"""Recognises the servers of well-known data stores, whose images also run their clients."""

import re
from collections.abc import Mapping

from zlayer_native.compose import schema

#: Where the usual images of data stores listen. Compose files seldom say so.
_PORTS = {
    "postgres|postgresql|postgis|pgvector|timescaledb": 5432,
    "mysql|mariadb": 3306,
    "redis|valkey|keydb": 6379,
    "mongo|mongodb": 27017,
    "memcached": 11211,
    "rabbitmq": 5672,
    "elasticsearch|opensearch": 9200,
}
#: Options or a configuration file for the image's entrypoint, or a server's program as a command.
_STARTS_SERVER = re.compile(
    r"^(-|\S+\.conf\b)|(^|[;&|\n]|\s-\w*c\s|\bexec\s|\bgosu \w+\s)\s*(\S*/)?"
    r"(postgres|mysqld\w*|mariadbd|\w+-server|mongo[ds]|memcached|\w+search|docker-entrypoint\.sh)"
    r"(\s|;|$)"
)
_CLIENT = re.compile(r"\b(psql|pg_\w+|mysql\w*|mariadb[\w-]*|mongo\w*|\w+-cli|sleep|crond?)\b")
_DATA = re.compile(r"/var/lib/(postgresql|mysql|rabbitmq)|/bitnami|/data/db")


def store_port(name: str, services: Mapping[str, schema.Service]) -> int | None:
    """Return the usual port of the data store that a Compose service runs; None if it runs none."""
    service = services[name]
    image = re.split("[:@]", (service.get("image") or "").rpartition("/")[2])[0]
    port = next((port for images, port in _PORTS.items() if image in images.split("|")), None)
    command = " ".join([*(service.get("entrypoint") or ()), *(service.get("command") or ())])
    if port is None or not command or _STARTS_SERVER.search(command):
        return port
    # A script may run either, so look at what surrounds it.
    listens = service.get("ports") or service.get("expose")
    writable = (mount for mount in service.get("volumes", ()) if not mount.get("read_only"))
    has_data = any(_DATA.match(mount["target"]) for mount in writable)
    is_awaited = any(name in other.get("depends_on", ()) for other in services.values())
    return port if listens or has_data or (is_awaited and not _CLIENT.search(command)) else None
