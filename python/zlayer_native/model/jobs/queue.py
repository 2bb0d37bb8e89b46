"""Reads the queue, and converts its amounts to the units of a job file."""

from collections.abc import Iterator, Sequence
from typing import Any

lazy from zlayer_native.model.generated.commands import Quota
lazy from zlayer_native.model.generated.jobs import Amounts

#: Maximum entries in one response, as in the core.
PAGE_MAX = 1_000
#: Prefix of the command of a job from `zlayerd sbatch`. The job's Slurm name follows it.
SBATCH_LAUNCHER = ("python3", "-ISXutf8", "${REPLICA_FILES}/sbatch")


def shown_command(command: str) -> str:
    """Return a queue entry's command for a table, with `SBATCH_LAUNCHER` shortened to `sbatch`."""
    name = command.removeprefix(f"{' '.join(SBATCH_LAUNCHER)} ")
    return command if name == command else f"sbatch {name}"


def amounts(resources: Amounts | Quota, *, keeps_zero: bool = False) -> dict[str, float]:
    """Return devices by kind, cores as `cpu` and bytes as `memory`; zeros only if `keeps_zero`."""
    thousandths = {**resources["devices"], "cpu": resources["cpu_millicores"]}
    by_name = {name: count and count / 1000 for name, count in thousandths.items()}
    by_name["memory"] = resources["memory_bytes"]
    known = {name: count for name, count in by_name.items() if count is not None}
    return {name: count for name, count in known.items() if count or keeps_zero}


def page_windows(pages: Sequence[Any], limit: int | None) -> Iterator[dict[str, int]]:
    """Yield `offset` and `limit` of each page to read. The caller appends that page to `pages`."""
    offset = 0
    while not pages or (offset != limit and offset < pages[-1]["total"]):
        size = PAGE_MAX if limit is None else min(PAGE_MAX, limit - offset)
        yield {"offset": offset, "limit": size}
        offset += size


def merge_pages(pages: Sequence[Any]) -> dict[str, Any]:
    """Merge pages into one response. An entry that moved between pages is listed once."""
    entries = (entry for page in pages for entry in page["items"])
    items = {(entry["project"], entry["name"], entry["run"]): entry for entry in entries}
    return {**pages[-1], "items": [*items.values()]}
