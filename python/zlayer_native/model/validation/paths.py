"""The check of a path in a configuration. A valid path loads no pydantic."""

from pathlib import Path

from zlayer_native.model.reporting.redaction import holds_secret
lazy from zlayer_native.model.reporting.field_errors import field_error
lazy from zlayer_native.model.reporting.problems import shown

_PATH_BYTES_MAX = 4096  # PATH_MAX on Linux.


def parse_path(text: str) -> Path:
    """Return a path, with `~` expanded.

    Raises:
        ValueError: the text is not a valid path; the error is that of `field_error`.
    """
    if holds_secret(text):
        # Never quoted: the text is the secret itself.
        raise field_error(
            "this looks like a token or a key, not a path", "the path of a file or folder"
        )
    if not text.isprintable():
        raise field_error(
            f"{shown(text)} contains characters that are not allowed in a path", "a printable path"
        )
    if not text or len(text.encode()) > _PATH_BYTES_MAX:
        raise field_error("the path is empty or too long", f"1..{_PATH_BYTES_MAX} bytes")
    try:
        return Path(text).expanduser()
    except RuntimeError:
        raise field_error(f"{shown(text)}: there is no such home directory", "a path") from None
