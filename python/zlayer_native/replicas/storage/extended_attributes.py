"""A file's extended attributes and ACLs in a tar archive, as `tar --xattrs --acls` writes them.

Only those that the file's owner could set are read or written. Capabilities and the labels of
security modules belong to the machine.
"""

import errno
import os
from collections.abc import Mapping
from pathlib import Path

from zlayer_native.replicas.storage import acl_text

_PREFIX = "SCHILY.xattr."
_ACCESS = "system.posix_acl_access"
#: Maps the attributes that hold ACLs to the headers that hold them as text.
_ACLS = {_ACCESS: "SCHILY.acl.access", "system.posix_acl_default": "SCHILY.acl.default"}


def _is_settable_by_owner(name: str) -> bool:
    # The keyword of a PAX header has to be UTF-8.
    return (name.startswith("user.") and name.isprintable()) or name in _ACLS


def as_headers(file: int | Path) -> dict[str, str]:
    """Return the PAX headers with the attributes of a file or folder."""
    headers = {}
    try:
        names = os.listxattr(file)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        names = []
    for name in filter(_is_settable_by_owner, names):
        try:
            value = os.getxattr(file, name)
        except OSError as error:
            if error.errno != errno.ENODATA:  # The replica has removed it meanwhile.
                raise
        else:
            escaped = name.replace("%", "%25").replace("=", "%3D")  # A PAX keyword ends at "=".
            headers[_PREFIX + escaped] = value.decode(errors="surrogateescape")
            if name in _ACLS:
                headers[_ACLS[name]] = acl_text.to_text(value)
    return headers


def from_headers(headers: Mapping[str, str]) -> tuple[tuple[str, bytes], ...]:
    """Return the names and values in an entry's PAX headers.

    ACLs come last, because one may take away the right to set the others.

    Raises:
        ValueError: an ACL can't be read. Without it, the group would get the rights of its mask.
    """
    attributes = {
        key.removeprefix(_PREFIX).replace("%3D", "=").replace("%25", "%"): value.encode(
            errors="surrogateescape"
        )
        for key, value in headers.items()
        if key.startswith(_PREFIX)
    }
    if headers.get("SCHILY.acl.ace"):
        raise ValueError("it is an NFSv4 ACL")
    for name, key in _ACLS.items():
        # Prefer the attribute: it has numeric ids, while the text has names.
        if name not in attributes and headers.get(key):
            acl = acl_text.from_text(headers[key])
            if name != _ACCESS or not acl_text.is_only_mode(acl):
                attributes[name] = acl
    names = sorted(filter(_is_settable_by_owner, attributes), key=_ACLS.__contains__)
    return tuple((name, attributes[name]) for name in names)
