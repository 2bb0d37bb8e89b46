"""A counter that is exact only if its lock works. The folder is opened at import."""

import os

from tests.patience import PATIENCE
from zlayer_native import blocking

cluster = blocking.Cluster.open(data_dir="data", timeout=PATIENCE)


@cluster.lock("count", ttl=2 * PATIENCE)
def count():
    entry = cluster.values.get("count")
    number = int(entry.value) + 1 if entry else 1
    cluster.values.put("count", str(number))
    return number


def wsgi(_, start_response):
    body = f"{count()} {os.getpid()}".encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
