"""The commands with which workers, further servers and laptops join a server's cluster."""

import contextlib
import time
from collections.abc import Iterator

from zlayer_native.client.http import ca_data
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.target import parse_address
from zlayer_native.errors import ZLayerError
from zlayer_native.identity.token import decode
from zlayer_native.model.scalars.addresses import is_loopback, split
from zlayer_native.node.config import Config, WorkerTierServer
from zlayer_native.node.config.announced import worker_addresses
from zlayer_native.node.setup.folders import SERVER_DIR
from zlayer_native.node.setup.links import make_public_folder
from zlayer_native.node.setup.readiness import local_ca
from zlayer_native.node.setup.steps import JOIN_TOKEN
from zlayer_native.node.setup.target import Target
from zlayer_native.replicas.checks.subject import command
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.token_file import read_token_file

_TOKENS = "/api/v1/cluster/tokens"
_USES, _TTL_SECS = 20, 86_400


def write_join_token(api: Api, target: Target) -> bool:
    """Write a token for a new cluster's first workers; return whether one was written."""
    cluster = target.config.cluster
    if not isinstance(cluster, WorkerTierServer) or target.joins_at or target.state.joined:
        return False
    if _has_live_token(api) or _has_workers(api):
        return False
    secs = min(_TTL_SECS, cluster.token_max_ttl)
    created = api.post(
        _TOKENS, {"role": "worker", "uses": _USES, "name": "setup", "ttl_secs": secs}
    )
    make_public_folder(JOIN_TOKEN.parent)
    files.write_private(JOIN_TOKEN, f"{created['token']}\n".encode())
    return True


def _has_workers(api: Api) -> bool:
    return bool(api.get("/api/v1/cluster/nodes", {"limit": 1})["items"])


def _has_live_token(api: Api) -> bool:
    with contextlib.suppress(ZLayerError):
        token = api.get(f"{_TOKENS}/{decode(read_token_file(JOIN_TOKEN)).claims.jti}")
        has_uses_left = token["use_count"] < token["uses_max"] and not token["revoked"]
        return bool(has_uses_left and token["expires_ms"] > time.time() * 1000)
    return False


def invitation(api: Api, config: Config) -> Iterator[str]:
    """Yield instructions for connecting other machines to the cluster. They contain no secret."""
    cluster = config.cluster
    access = api.get("/api/v1/discovery/servers")
    variables = {"ZLAYER_TOKEN_FILE": str(config.data_dir / "admin.token")}
    variables = variables if config.data_dir != SERVER_DIR else {}
    if api.url != "http://127.0.0.1:3669":
        variables["ZLAYER_ADDR"] = api.url
    if not parse_address(api.url).is_loopback:
        variables["ZLAYER_TOKEN_FILE"] = str(config.data_dir / "admin.token")
    if ca := local_ca(config, api.url):
        variables["ZLAYER_CACERT"] = str(ca)
    if variables:
        yield "Commands on this machine need:"
        yield "  " + command("export", *(f"{name}={value}" for name, value in variables.items()))
    if isinstance(cluster, WorkerTierServer):
        address = worker_addresses(cluster, cluster.worker_grpc_addr)[0]
        join = ("--server", address, "--token-file")
        if _has_live_token(api):
            yield f"To add a worker, copy {JOIN_TOKEN} to it, and run there:"
        else:
            yield "To add a worker, copy the file of `zlayerd token create --out join.token` to it:"
        yield "  " + command("zlayerd", "setup", "worker", *join, "join.token")
        yield (
            "To add a server, copy the file of `zlayerd token create --role server --out"
            " server.token` to it:"
        )
        yield f"  zlayerd setup server --advertise ITS_ADDRESS {command(*join, 'server.token')}"
    urls = [url for url in access["urls"] if not is_loopback(split(url.partition("://")[2])[0])]
    if not urls:
        yield "The API listens only on this machine; --advertise ADDRESS opens it to a laptop."
        return
    yield (
        "To connect a laptop, copy the file of `zlayerd api-token create laptop --scope admin --out"
        " laptop.token` to it:"
    )
    trust = ["--ca-data", ca_data.encode(access["ca_pem"])] if access["ca_pem"] else []
    words = ("context", "add", config.name, "--use", *urls, "--token-file", "laptop.token", *trust)
    yield "  " + command("zlayerd", *words)
