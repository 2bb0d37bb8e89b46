"""The manual's commands and configuration files, read from its pages."""

import re
from pathlib import Path
from typing import Any

import yaml

from tests.examples.blocks import blocks

_DOCS = Path(__file__).parents[3] / "docs"


class Section:
    """The text below one heading of a page, or above the first one."""

    def __init__(self, page: str, heading: str | None = None) -> None:
        self._place = f"{page}, {heading}"
        introduction, *parts = re.split(r"^## (.*)\n", (_DOCS / page).read_text(), flags=re.M)
        sections = {None: introduction, **dict(zip(parts[::2], parts[1::2], strict=True))}
        self.text = sections[heading]
        self.blocks = blocks(self.text)

    def commands(self, block: int = 0) -> list[str]:
        """The commands of a console block."""
        return [command.text.strip() for command in self.blocks[block].commands]

    def file(self) -> tuple[str, dict[str, Any]]:
        """The path and the contents of the configuration file."""
        found = re.search(r"^```yaml\n# (\S+)\n(.*?)^```", self.text, flags=re.M | re.S)
        assert found, f"{self._place} shows no file"
        return found[1], yaml.safe_load(found[2])

    def quote(self, words: str) -> str:
        """Returns words that the section must contain."""
        assert words in " ".join(self.text.split()), f"{self._place} does not say: {words}"
        return words


def refused_commands(mode: str) -> set[str]:
    """The commands that the table in `modes.md` lists as refused in a mode."""
    table = Section("reference/modes.md", "Operating each mode").text.partition("| refused in |")[2]
    rows = [line.split("|")[1:3] for line in table.splitlines()[2:] if line.startswith("|")]
    cells = [commands for commands, modes in rows if f"`{mode}`" in modes]
    return set(re.findall(r"`([^`]+)`", " ".join(cells)))
