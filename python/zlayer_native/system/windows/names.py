"""File names that are valid on Linux but not on Windows."""

import re
import sys

#: A backslash or a colon would make the name mean another file, and so would a dot at its end.
_CHARACTER = re.compile(r'[\\:*?"<>|\x00-\x1f]')
_DEVICE = re.compile(r"(CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[1-9¹²³]) *(\..*)?", re.I | re.S)


def why_not_on_windows(name: str) -> str:
    """Return why a `/`-separated name is invalid on Windows; empty if it is valid."""
    if match := _CHARACTER.search(name):
        return f"names on Windows can't contain {match[0]}"
    if re.search("[\ud800-\udfff]", name):
        return "its name is not UTF-8"
    for part in name.split("/"):
        if _DEVICE.fullmatch(part):
            return f"{part} is the name of a device on Windows"
        if part.endswith((".", " ")) and part not in (".", ".."):
            return "names on Windows can't end with a dot or a space"
    return ""


def why_not_here(name: str) -> str:
    """Return why a name is invalid on this system; empty if only its file system can tell."""
    return why_not_on_windows(name) if sys.platform == "win32" else ""
