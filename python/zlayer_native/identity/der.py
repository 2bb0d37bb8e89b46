"""A small DER reader that exposes the exact encoding, which parsed objects hide."""


class DerError(ValueError):
    """The input is not canonical DER."""


def element(content: bytes, offset: int = 0) -> tuple[int, bytes, bytes, int]:
    """Read the element at `offset`.

    Returns:
        Its tag, its whole encoding, its contents, and the offset after it.

    Raises:
        DerError: truncated input, a multi-byte tag, or a length that is not in its shortest form.
    """
    if len(content) < offset + 2:
        raise DerError("the DER data is truncated")
    tag, length, start = content[offset], content[offset + 1], offset + 2
    if tag & 0x1F == 0x1F:
        raise DerError("multi-byte tags are not supported")
    if length >= 0x80:
        count = length & 0x7F
        digits = content[start : start + count]
        start += count
        length = int.from_bytes(digits, "big")
        if not 1 <= count <= 2 or len(digits) != count or length < 0x80 or digits[0] == 0:
            raise DerError("a length is not in its shortest form")
    end = start + length
    if end > len(content):
        raise DerError("the DER data is truncated")
    return tag, content[offset:end], content[start:end], end


def elements(content: bytes) -> list[tuple[int, bytes, bytes]]:
    """Read elements until the end: tag, whole encoding and contents of each.

    Raises:
        DerError: as `element`.
    """
    items, offset = [], 0
    while offset < len(content):
        tag, encoded, inner, offset = element(content, offset)
        items.append((tag, encoded, inner))
    return items
