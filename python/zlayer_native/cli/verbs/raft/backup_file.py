"""A backup that is named on the command line, which may be a pipe."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model import backup_frame
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import temporary_folder
from zlayer_native.system.files.limited_input import opened
lazy from zlayer_native.model.generated.admin import BackupHeader

#: Chunk size, and maximum total size, for copying a backup from a pipe.
_PIECE_BYTES, _STREAM_BYTES_MAX = 1 << 20, 16 << 30


def is_stream(file: Path) -> bool:
    """Whether a name leads to a pipe or the like, as `>(gzip > FILE)` does."""
    return presence.exists(file) and not (presence.is_file(file) or presence.is_dir(file))


@contextlib.contextmanager
def plain_file(file: Path) -> Iterator[Path]:
    """Yield a file that can be read twice: `file`, or a copy of a pipe or of standard input."""
    is_input = str(file) == "-"
    if not (is_input or is_stream(file)):
        yield file
        return
    with temporary_folder() as folder:
        copy = folder / ("standard-input" if is_input else "pipe")
        with opened(file) as content, copy.open("wb") as target:
            start = content.read(len(backup_frame.MAGIC))
            target.write(start)
            # Without the magic number, the core rejects the input anyway, and it may be endless.
            while start == backup_frame.MAGIC and (piece := content.read(_PIECE_BYTES)):
                if target.tell() + len(piece) > _STREAM_BYTES_MAX:
                    raise ConfigError(
                        f"{file}: at most {_STREAM_BYTES_MAX >> 30} GiB can be read from a pipe:"
                        " pass the path of the backup file instead"
                    )
                target.write(piece)
        yield copy


def summary_of(header: BackupHeader) -> str:
    """Describe a backup in a few words."""
    return f"{header['nodes']} nodes at index {header['applied_index']} of {header['cluster_id']}"
