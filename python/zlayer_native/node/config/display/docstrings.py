"""Descriptions of fields, from the docstrings of their classes."""

import inspect
import re

_ATTRIBUTE = re.compile(r"^ {4}(\w+): (.*(?:\n {8}.*)*)", re.MULTILINE)


def attributes(cls: type) -> dict[str, str]:
    """Return each field's text from `Attributes:` as one line, including inherited fields."""
    descriptions: dict[str, str] = {}
    for base in reversed(cls.__mro__):
        _, _, section = inspect.cleandoc(base.__doc__ or "").partition("\nAttributes:\n")
        descriptions |= {name: " ".join(text.split()) for name, text in _ATTRIBUTE.findall(section)}
    return descriptions
