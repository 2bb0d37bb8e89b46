"""Runs the launcher's archive as a worker does, without a cluster."""

import contextlib
import json
import os
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Any

import psutil

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native.slurm.launching import launcher_archive, new_job_key

#: `LAUNCHER_PYTHON=python3.9 pytest …` tries the oldest Python that a node may have.
_PYTHON = os.environ.get("LAUNCHER_PYTHON", sys.executable)
_PROLOGUE = """#!/bin/bash
await() { for file; do until [ -e $file ]; do sleep 0.05; done; done; }; export -f await
"""
_SLURM = {"JOB_NAME": "test", "CPUS_ON_NODE": 2, "NODEID": 0, "PROCID": 0}


class Job:
    """Job 41, with two cores on each node. In its script, `await FILE…` waits for files."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: list[subprocess.Popen[bytes]] = []

    def plan(self, script: str, nodes: int = 1, slurm: Any = (), **fields: Any) -> None:
        text = script if script.startswith("#!") else _PROLOGUE + script
        self._plan = {
            **{"script": text, "arguments": [], "variables": {}, "umask": 0o022},
            **{"input": os.devnull, "output": "out", "error": "err", "appends": False},
            **{"array": None, "signal": None, "as_slurm": True},
            "slurm": {f"SLURM_{name}": str(one) for name, one in (_SLURM | dict(slurm)).items()},
            **({"key": new_job_key()} if nodes > 1 else {}),
            **fields,
        }
        self._count, self.port = nodes, free_port()

    def start_node(self, rank: int, task: Any = (), **fields: Any) -> subprocess.Popen[bytes]:
        (own := self.files(len(self.nodes))).mkdir()
        (own / "sbatch").write_bytes(launcher_archive())
        (own / "plan").write_bytes(zlib.compress(json.dumps(self._plan | fields).encode()))
        env = {"PATH": "/usr/bin:/bin", "HOME": self.folder, "JOB_NAME": 41, "TASK_INDEX": rank}
        env |= {"TMPDIR": own, "REPLICA_FILES": own, "REPLICA_ADDRESS": f"127.0.0.{rank + 1}"}
        if self._count > 1:
            env |= {"RANK": rank, "WORLD_SIZE": self._count, "LOCAL_RANK": 0}
            env |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": self.port}
        variables = {name: str(value) for name, value in (env | dict(task)).items()}
        command = [_PYTHON, "-ISXutf8", own / "sbatch"]
        self.nodes.append(subprocess.Popen(command, env=variables, cwd=self.folder))
        return self.nodes[-1]

    def files(self, node: int) -> Path:
        return self.folder / f"node-{node}-{'longer-than-the-address-of-a-socket-' * 3}"

    def start(self, script: str, nodes: int = 1, task: Any = (), **fields: Any) -> None:
        self.plan(script, nodes, **fields)
        for rank in range(nodes):
            self.start_node(rank, task)

    def run(self, script: str, **how: Any) -> list[str]:
        """Returns the output of a script that must succeed."""
        self.start(script, **how)
        assert set(self.codes()) == {0}
        return self.text("out").splitlines()

    def codes(self) -> list[int]:
        return [node.wait(PATIENCE) for node in self.nodes]

    def text(self, name: str) -> str:
        return (self.folder / name).read_text()

    def wait_for(self, *names: str) -> None:
        for name in names:
            eventually((self.folder / name).exists, within=PATIENCE, what=name)

    def processes(self) -> list[psutil.Process]:
        """Returns what is left of the job: the processes in its folder."""
        return [
            process
            for process in psutil.process_iter(["cwd"])
            if process.info["cwd"] == str(self.folder)
        ]

    def close(self) -> None:
        for process in self.processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        self.codes()
        with contextlib.suppress(FileNotFoundError):
            print(self.text("err"))
