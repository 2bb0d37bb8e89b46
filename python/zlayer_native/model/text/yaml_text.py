"""YAML for people to read, in which accents and other scripts appear as they were typed."""

import codecs
from typing import Any, TextIO

import yaml


class ReadableDumper(yaml.SafeDumper):
    """With `allow_unicode`, still escapes text with invisible characters, such as U+202E."""

    def __init__(self, *args: Any, **settings: Any) -> None:
        super().__init__(*args, **settings)
        self._may_use_unicode = self.allow_unicode

    def analyze_scalar(self, scalar: str) -> Any:
        """Decide how to write the next scalar."""
        self.allow_unicode = self._may_use_unicode and scalar.replace("\n", "").isprintable()
        return super().analyze_scalar(scalar)


def yaml_text(document: object, *, allow_unicode: bool = True) -> str:
    """Return a document as YAML, with its keys in their order."""
    return yaml.dump(document, Dumper=ReadableDumper, sort_keys=False, allow_unicode=allow_unicode)


def is_utf8(stream: TextIO) -> bool:
    """Whether a stream writes UTF-8. YAML in any other encoding has to be ASCII to be read back."""
    return codecs.lookup(stream.encoding or "ascii").name == "utf-8"
