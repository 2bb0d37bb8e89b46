"""A file's extended attributes and ACLs in a tar archive, as `tar --xattrs` writes them.

Only those that the file's owner could set are read or written. Capabilities and the labels of
security modules belong to the machine.
"""

from __future__ import annotations

import errno
from collections.abc import Mapping

from zlayer_native.system.files import xattrs

_PREFIX = "SCHILY.xattr."
_ACLS = ("system.posix_acl_access", "system.posix_acl_default")


def _is_owners(name: str) -> bool:
    # The keyword of a PAX header has to be UTF-8.
    return (name.startswith("user.") and name.isprintable()) or name in _ACLS


def as_headers(descriptor: int) -> dict[str, str]:
    """Return the PAX headers with the attributes of an open file or folder."""
    headers = {}
    try:
        names = xattrs.listxattr(descriptor)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        names = []
    for name in filter(_is_owners, names):
        try:
            value = xattrs.getxattr(descriptor, name)
        except OSError as error:
            if error.errno != errno.ENODATA:  # Its program has removed it meanwhile.
                raise
        else:
            escaped = name.replace("%", "%25").replace("=", "%3D")  # A PAX keyword ends at "=".
            headers[_PREFIX + escaped] = value.decode(errors="surrogateescape")
    return headers


def of_headers(headers: Mapping[str, str]) -> tuple[tuple[str, bytes], ...]:
    """Return the names and values in an entry's PAX headers.

    ACLs come last, because one may take away the right to set the others.
    """
    found = {
        key.removeprefix(_PREFIX).replace("%3D", "=").replace("%25", "%"): value
        for key, value in headers.items()
        if key.startswith(_PREFIX)
    }
    names = sorted(filter(_is_owners, found), key=_ACLS.__contains__)
    return tuple((name, found[name].encode(errors="surrogateescape")) for name in names)
