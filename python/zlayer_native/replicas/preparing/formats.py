"""Archive formats: their file names, and how they are decompressed."""

import errno
import importlib
from typing import IO

from zlayer_native.replicas.preparing.failure import Failure

TARS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz")
#: Archives that are unpacked and also kept as a file. Release a44bb0f0 did not unpack these
#: formats, so a program may expect the archive itself in its folder.
KEPT_TARS = (".tar.zst", ".tar.zstd", ".tzst", ".tbz", ".tb2", ".tz2", ".tar.lzma")
ZIPS = (".zip", ".whl")

#: The module for each format, by its magic bytes. pzstd output begins with a skippable frame.
_MODULES = {
    b"\x1f\x8b": "gzip",
    **{b"BZh%d" % level: "bz2" for level in range(1, 10)},
    b"\xfd7zXZ\0": "lzma",
    b"\x5d\0\0": "lzma",
    b"\x28\xb5\x2f\xfd": "compression.zstd",
    b"\x50\x2a\x4d\x18": "compression.zstd",
}


def decompressed(file: IO[bytes]) -> IO[bytes]:
    """Return a reader of a file's content. Like tar, detect the compression by its first bytes.

    Raises:
        Failure: this Python lacks the module.
    """
    file.seek(0)
    header = file.read(6)
    file.seek(0)
    name = next((name for magic, name in _MODULES.items() if header.startswith(magic)), None)
    try:
        return file if name is None else importlib.import_module(name).open(file)
    except ImportError:
        message = f"this node's Python lacks the module {name}, which the artifact needs"
        raise Failure(message, "unsupported") from None


def is_bad_data(error: Exception) -> bool:
    """Whether a reader has failed because of the data rather than the machine."""
    # The libraries share no exception class. Only system errors have an errno.
    is_system_error = isinstance(error, OSError) and error.errno not in (None, errno.EINVAL)
    return not is_system_error and not isinstance(error, Failure)
