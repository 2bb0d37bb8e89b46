"""Limits the size of a tar archive's extended headers, which `tarfile` reads into memory."""

import tarfile
from typing import Any

_HEADER_BYTES_MAX = 1 << 20
_EXTENDED_HEADERS = (
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
)


class HeaderTooLarge(tarfile.TarError):
    """An extended header exceeds the limit."""


class BoundedMember(tarfile.TarInfo):
    """Raises `HeaderTooLarge` before such a header is read. Pass it to `tarfile` as `tarinfo`."""

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if self.type in _EXTENDED_HEADERS and not 0 <= self.size <= _HEADER_BYTES_MAX:
            raise HeaderTooLarge(f"the archive has a header of more than {_HEADER_BYTES_MAX} bytes")
        return super()._proc_member(archive)  # type: ignore[misc]
