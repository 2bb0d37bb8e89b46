"""The packages of Dask's processes: pickled objects need the same versions at both ends."""

import re
from collections.abc import Sequence
from importlib import metadata

#: The packages whose versions Dask compares between a client and its cluster.
_DASK_PACKAGES = ("dask", "distributed", "cloudpickle", "msgpack", "toolz", "tornado")
#: Packages that Dask uses at both ends if the client has them.
_IF_INSTALLED = ("lz4", "numpy", "pandas", "pyarrow", "joblib", "bokeh")
_NAME = re.compile(r"([\w.-]*)(\[.*\])?")


def pin_to_local_versions(requirements: Sequence[str]) -> list[str]:
    """Add Dask's packages, and pin each unversioned name to this process's version."""
    named = {_name(line) for line in requirements}
    added = [
        name for name in (*_DASK_PACKAGES, *_IF_INSTALLED) if name not in named and _version(name)
    ]
    return [
        f"{line}=={version}" if _NAME.fullmatch(line) and (version := _version(line)) else line
        for line in (*requirements, *added)
    ]


def _name(line: str) -> str:
    return re.split(r"[^\w.-]", line, maxsplit=1)[0].lower()


def _version(line: str) -> str | None:
    try:
        # Indexes don't serve local versions such as 2.6.0+cpu.
        return metadata.version(_name(line)).partition("+")[0]
    except metadata.PackageNotFoundError, ValueError:
        return None
