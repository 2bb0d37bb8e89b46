"""Result files of `benches/results/`, read for the documentation."""

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).with_name("results")


def newest(name: str, folder: Path = FOLDER) -> dict[str, Any] | None:
    """Return the newest result of a benchmark with its file's name as `file`; None without one."""
    files = sorted(folder.glob(f"{name}-????-??-??.json"))
    return {**json.loads(files[-1].read_text()), "file": files[-1].name} if files else None


def commit(result: Mapping[str, Any]) -> str:
    """Return the commit that was measured."""
    found = result.get("commit") or result.get("versions", {}).get("commit")
    return str(found or "not kept")


def processor(result: Mapping[str, Any]) -> str:
    """Return the kind of processor on which it was measured."""
    found = result.get("machine", {}).get("cpu", "not kept")
    return re.sub(r"\(R\)| Processor.*", "", found)


def command(result: Mapping[str, Any]) -> str:
    """Return the command that repeats a measurement."""
    return str(result.get("command") or "; ".join(result.get("commands", {}).values()))


def reports(result: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the report of each run that succeeded; older files have one, not in a list."""
    runs = result.get("runs") or [result.get("report", result)]
    return [run for run in runs if run]


def by_store(result: Mapping[str, Any], runs: Mapping[str, Any]) -> dict[str, Any]:
    """Return runs by store, each etcd with its version; older files had one, called `etcd`."""
    version = str(result.get("versions", {}).get("etcd", "")).rpartition(" ")[2]
    return {f"etcd {version}" if name == "etcd" else name: of for name, of in runs.items()}
