"""Cluster of server processes on this machine, for `bench raft`."""

import json
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Any, Self

from zlayer_native.bench.server_options import server_options
from zlayer_native.errors import LoadError
from zlayer_native.node.temporary.free_ports import free_ports
from zlayer_native.node.temporary.waiting import wait_until
from zlayer_native.system.files.deletion import try_delete_tree
from zlayer_native.system.processes.child_process import ChildProcess

#: Timeout in seconds for the servers to agree; far longer than any election.
_AGREE_SECS = 60.0
_wait = partial(wait_until, timeout=_AGREE_SECS, pause=0.005)


class RaftServer:
    """Server process that takes requests over its standard input."""

    def __init__(self, node_id: int, folder: Path) -> None:
        self.node_id = node_id
        self.folder = folder
        self.start()

    def start(self) -> None:
        """Start the process on its folder, which may hold a log."""
        args = ["bench", "raft-server", str(self.folder / "options.json")]
        self.child = ChildProcess(args, self.folder / "server.log", piped=True)

    def request(self, do: str, **fields: Any) -> dict[str, Any]:
        """Send a request and wait for the response.

        Raises:
            LoadError: the process has ended, or answered with an error.
        """
        popen = self.child.popen
        assert popen.stdin is not None  # noqa: S101 - for the type checker: it is piped
        assert popen.stdout is not None  # noqa: S101
        try:
            popen.stdin.write(json.dumps({"do": do, **fields}).encode() + b"\n")
            popen.stdin.flush()
            line = popen.stdout.readline()
        except OSError:
            line = b""
        if not line:
            raise LoadError(f"server {self.node_id} has exited:\n{self.child.log_tail()}")
        response: dict[str, Any] = json.loads(line)
        if "error" in response:
            raise LoadError(f"server {self.node_id}: {response['error']}")
        return response

    def stop(self) -> None:
        """Stop the process and close the pipes."""
        popen = self.child.popen
        if popen.stdin is not None:
            popen.stdin.close()  # The server exits at the end of its input.
        self.child.stop()
        if popen.stdout is not None:
            popen.stdout.close()


class RaftCluster:
    """Context manager that ends the processes and removes their folder."""

    def __init__(self, count: int) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="zlayer-"))
        self.servers: list[RaftServer] = []
        try:
            self._start(count)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self, count: int) -> None:
        for options in server_options(self.folder, free_ports(count)):
            folder = self.folder / str(options["node_id"])
            (folder / "options.json").write_text(json.dumps(options))
            self.servers.append(RaftServer(options["node_id"], folder))

    @property
    def pids(self) -> list[int]:
        """Process ids of all servers."""
        return [server.child.pid for server in self.servers]

    def wait_leader(self) -> RaftServer:
        """Wait until all servers agree on a leader and have all entries that it has committed.

        Raises:
            CoreError: the servers don't agree in time.
        """
        leader = _wait(self._agreed_leader, what="the servers to agree on a leader")
        committed = leader.request("status")["log"]["commit_index"]
        _wait(lambda: self._all_have_log_index(committed), what="all servers to catch up")
        return leader

    def _agreed_leader(self) -> RaftServer | None:
        leaders = {server.request("status")["leader"] for server in self.servers}
        return next((server for server in self.servers if leaders == {server.node_id}), None)

    def _all_have_log_index(self, index: int) -> bool:
        views = (server.request("status") for server in self.servers)
        return all(view["log"]["last_index"] >= index for view in views)

    def fail_over(self) -> float:
        """Kill the leader and start it again.

        Returns:
            Seconds from the kill to the first commit that a survivor acknowledged.

        Raises:
            CoreError: no survivor takes over.
        """
        leader = self.wait_leader()
        survivors = [server for server in self.servers if server is not leader]
        killed_ns = time.monotonic_ns()
        leader.child.kill()

        def takeover_ns() -> int | None:
            timestamps = (
                timestamp for s in survivors for timestamp in s.request("status")["took_over_ns"]
            )
            return min(
                (timestamp for timestamp in timestamps if timestamp > killed_ns), default=None
            )

        took_ns = _wait(takeover_ns, what="a survivor to commit") - killed_ns
        leader.stop()
        leader.start()
        leader.request("write")
        return took_ns / 1e9

    def close(self) -> None:
        """Stop every server and remove the folder."""
        for server in self.servers:
            server.child.ask_to_stop()
        for server in self.servers:
            server.stop()
        try_delete_tree(self.folder)
