"""The core's load generators, and a server that generates its own load."""

import json
from typing import Any, cast

from zlayer_native._bridge.documents import Document, parse
from zlayer_native._native import ServerNode
from zlayer_native._native import run_load as _run_load
from zlayer_native.model.generated.load import CommitLoad
from zlayer_native.model.generated.server_options import ServerOptions
from zlayer_native.model.generated.views import Status


def run_load(options: dict[str, Any]) -> dict[str, Any]:
    """Run the load that `options["kind"]` names until it is done; blocks with the GIL released.

    Args:
        options: `zlayer_load::Options` as a dict, for the benchmarks and the load tests.

    Raises:
        LoadError: an option is wrong, a limit of the host is too low, or the server can't be
            reached.
    """
    return cast("dict[str, Any]", json.loads(_run_load(json.dumps(options).encode())))


class LoadedServer:
    """A server for benchmarks. It has no event loop, and Rust drives commits on its log."""

    def __init__(self, options: ServerOptions) -> None:
        """Start the server, and return once its ports are listening.

        Raises:
            CoreError: the address, the data directory, a certificate or an option can't be used.
        """
        self._node = ServerNode.start(json.dumps(options).encode())

    def status(self) -> Status:
        """The cluster as this server sees it."""
        document: Document[Status] = Document(self._node.status())
        return parse(document)

    def load(self, options: CommitLoad) -> dict[str, Any]:
        """Run a load until it is done; any thread may wait for it.

        Returns:
            The measurements; for a takeover, `acked_ns` of its first commit.

        Raises:
            LoadError: an option is wrong, or a commit failed in a load that allows no failures.
        """
        result = self._node.load_commits(json.dumps(options).encode())
        return cast("dict[str, Any]", json.loads(result))

    def stop(self, timeout: float = 5.0) -> None:
        """Flush the log and stop the threads, waiting at most `timeout` seconds."""
        self._node.shutdown(timeout)
