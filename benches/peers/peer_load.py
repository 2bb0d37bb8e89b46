"""Loads on etcd and grpcio, run by the program in `benches/peer-load`."""

import functools
import json
import subprocess
from pathlib import Path
from typing import Any

from benches.peers.provenance import ROOT
from zlayer_native.errors import LoadError

NAME = "zlayer-peer-load"


@functools.cache
def build_peer_load() -> Path:
    """Build the program in the release profile and return its path.

    A script calls this before its first run, so that no measurement includes the build.
    """
    # With zlayer-py selected too, it shares the libraries of `make build-release`.
    command = [
        "cargo",
        "build",
        "--locked",
        "--release",
        "-p",
        NAME,
        "-p",
        "zlayer-py",
        "--bin",
        NAME,
    ]
    command += ["--message-format", "json-render-diagnostics"]
    try:
        built = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"can't build {NAME}: {error}") from None
    programs = [json.loads(line).get("executable") for line in built.stdout.splitlines()]
    return next(Path(program) for program in programs if program)


def run_peer_load(options: dict[str, Any]) -> dict[str, Any]:
    """Run the load that `options["kind"]` names and return its report.

    Raises:
        LoadError: it failed; with what the program wrote.
    """
    done = subprocess.run(
        [build_peer_load()], input=json.dumps(options), check=False, capture_output=True, text=True
    )
    if done.returncode:
        raise LoadError(done.stderr.strip() or f"{NAME} ended with {done.returncode}")
    return json.loads(done.stdout)
