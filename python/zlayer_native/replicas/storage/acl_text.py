"""Converts POSIX ACLs between Linux's binary format and the text in `tar --acls` archives."""

import grp
import pwd
import re
import struct

_HEADER = struct.pack("<I", 2)
#: Tag, rights, and the id of a named user or group.
_ENTRY = struct.Struct("<HHI")
_NO_ID = 0xFFFF_FFFF
_TAGS = {"user": 0x01, "group": 0x04, "mask": 0x10, "other": 0x20}
_NAMED_TAGS = {"user": 0x02, "group": 0x08}
_KINDS = {tag: kind for tags in (_TAGS, _NAMED_TAGS) for kind, tag in tags.items()}
_RIGHTS = {"r": 4, "w": 2, "x": 1}
#: star and bsdtar append the id to an entry with a name.
_LINE = re.compile(r"(user|group|mask|other):(?:([^:]*):)?([rwx-]{1,3})(?::([0-9]{1,10}))?")


def to_text(acl: bytes) -> str:
    """Return the text of a stored ACL, with numeric ids."""
    lines = []
    for tag, rights, number in _ENTRY.iter_unpack(acl[len(_HEADER) :]):
        qualifier = number if tag in _NAMED_TAGS.values() else ""
        letters = "".join(letter if rights & bit else "-" for letter, bit in _RIGHTS.items())
        lines.append(f"{_KINDS[tag]}:{qualifier}:{letters}\n")
    return "".join(lines)


def from_text(text: str) -> bytes:
    """Return an ACL in binary format. Like `tar`, look up names without an id on this machine.

    Raises:
        ValueError: an entry can't be read, or names an unknown user or group.
    """
    entries = []
    for line in filter(None, map(str.strip, re.split(r"#.*|[,\n]", text))):
        if not (parts := _LINE.fullmatch(line)) or (parts[2] and parts[1] not in _NAMED_TAGS):
            raise ValueError(f"{line[:100]!r} is no entry of a POSIX ACL")
        kind, qualifier, letters, number = parts.groups()
        rights = sum(bit for letter, bit in _RIGHTS.items() if letter in letters)
        if qualifier:
            entries.append((_NAMED_TAGS[kind], _resolve_id(kind, number or qualifier), rights))
        else:
            entries.append((_TAGS[kind], _NO_ID, rights))
    return _HEADER + b"".join(
        _ENTRY.pack(tag, rights, qualifier) for tag, qualifier, rights in sorted(entries)
    )


def is_only_mode(acl: bytes) -> bool:
    """Return whether a binary ACL grants nothing beyond a file's mode bits."""
    tags = (tag for tag, _, _ in _ENTRY.iter_unpack(acl[len(_HEADER) :]))
    return {*tags} <= {_TAGS["user"], _TAGS["group"], _TAGS["other"]}


def _resolve_id(kind: str, qualifier: str) -> int:
    if re.fullmatch(r"[0-9]{1,10}", qualifier) and int(qualifier) < _NO_ID:
        return int(qualifier)
    name = re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), qualifier)
    try:
        return pwd.getpwnam(name).pw_uid if kind == "user" else grp.getgrnam(name).gr_gid
    except KeyError:
        raise ValueError(f"this node has no {kind} {name[:100]!r}") from None
