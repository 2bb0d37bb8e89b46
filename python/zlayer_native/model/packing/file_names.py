"""Valid artifact names. Packing needs these without importing the service file's models."""

#: The same limit as in the core.
_NAME_BYTES_MAX = 255


def is_file_name(text: str) -> bool:
    """Whether an artifact may have this name."""
    is_plain = text.isprintable() and "/" not in text and text not in ("", ".", "..")
    return is_plain and len(text.encode()) <= _NAME_BYTES_MAX
