"""A Jupyter kernel in a process of its own, asked as a notebook asks it."""

import ast
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from jupyter_client import BlockingKernelClient, KernelManager
from jupyter_client.connect import port_names
from jupyter_client.kernelspec import KernelSpecManager
from jupyter_core.utils import ensure_event_loop

from tests.patience import PATIENCE
from tests.ports import free_port


class Kernel:
    """Runs cells, one after another."""

    def __init__(self, manager: KernelManager, client: BlockingKernelClient) -> None:
        self._manager = manager
        self._client = client

    def run(self, source: str) -> str:
        """Runs a cell, which must neither fail nor print; returns the text of its result."""
        shown: dict[str, Any] = {}
        reply = self._client.execute_interactive(
            source,
            timeout=PATIENCE,
            output_hook=lambda message: shown.update({message["msg_type"]: message["content"]}),
        )["content"]
        assert reply["status"] == "ok", "\n".join(reply["traceback"])
        assert "stream" not in shown
        return shown["execute_result"]["data"]["text/plain"] if "execute_result" in shown else ""

    def value(self, source: str) -> Any:
        """Runs a cell whose result is a literal, and returns that."""
        return ast.literal_eval(self.run(source))

    def shut_down(self) -> None:
        """Asks the kernel to end, as a restart does, and waits for that."""
        self._manager.shutdown_kernel()


@contextlib.contextmanager
def kernel(folder: Path) -> Iterator[Kernel]:
    """Starts ipykernel with this Python, whatever kernels and profiles the user has."""
    manager = KernelManager(
        kernel_spec_manager=KernelSpecManager(kernel_dirs=[]),
        connection_file=str(folder / "kernel.json"),
        shutdown_wait_time=PATIENCE,
        cache_ports=False,
        **{name: free_port() for name in port_names},
    )
    # The blocking calls of jupyter_client run on a loop that they leave open.
    with contextlib.closing(ensure_event_loop()):
        manager.start_kernel(extra_arguments=[f"--ipython-dir={folder}"])
        client = manager.client()
        try:
            client.start_channels(hb=False)
            client.wait_for_ready(PATIENCE)
            yield Kernel(manager, client)
        finally:
            client.stop_channels()
            if manager.has_kernel:
                manager.shutdown_kernel(now=True)
