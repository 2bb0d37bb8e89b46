"""Server process of `bench raft`: answers JSON lines on standard input until its end."""

import json
import sys
import threading
from pathlib import Path
from typing import Any, TextIO, cast

from zlayer_native._bridge.load import LoadedServer
from zlayer_native.errors import LoadError, ZLayerError
from zlayer_native.model.generated.load import CommitLoad


def run(options: Path) -> None:
    """Start the server of an options file and answer requests on standard input.

    Raises:
        CoreError: an option can't be used.
    """
    server = LoadedServer(json.loads(options.read_text()))
    try:
        LineProtocol(server).answer_all(sys.stdin, sys.stdout)
    finally:
        server.stop()


class LineProtocol:
    """Handles the parent process's requests: one JSON object per line, and one per response.

    * `{"do": "status"}`: the server's status, and `took_over_ns`, the monotonic times at which it
      acknowledged the first commit of a new leadership.
    * `{"do": "load", …}`: runs a load, with the fields of `CommitLoad`.
    * `{"do": "write", …}`: starts a thread that commits at a pace whenever this server leads, with
      the fields of `PacedLoad`.
    """

    def __init__(self, server: LoadedServer) -> None:
        self._server = server
        self._took_over_ns: list[int] = []

    def answer_all(self, requests: TextIO, answers: TextIO) -> None:
        """Answer requests until `requests` ends."""
        for line in requests:
            try:
                response = self._answer(json.loads(line))
            except ZLayerError as error:
                response = {"error": str(error)}
            print(json.dumps(response), file=answers, flush=True)

    def _answer(self, request: dict[str, Any]) -> dict[str, Any]:
        match request.pop("do"):
            case "load":
                return self._server.load(cast("CommitLoad", request))
            case "write":
                threading.Thread(target=self._write, args=(request,), daemon=True).start()
                return {}
            case _:
                # Copy the list, which the thread still appends to.
                return {**self._server.status(), "took_over_ns": [*self._took_over_ns]}

    def _write(self, pace: dict[str, Any]) -> None:
        while True:
            try:
                acked = self._server.load(cast("CommitLoad", {"kind": "takeover", **pace}))
                self._took_over_ns.append(acked["acked_ns"])
                self._server.load(cast("CommitLoad", {"kind": "hold", **pace}))
            except LoadError:  # The server has stopped.
                return
