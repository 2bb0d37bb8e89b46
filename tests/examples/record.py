"""Runs the console blocks of pages, and writes down what their commands print today.

`python -m tests.examples.record docs/tutorials/failures.md`, or `make guides`. Only the output
that a page already shows is renewed. A command that reads is repeated until it prints that output.
"""

import re
import sys
import tempfile
from pathlib import Path

from tests.examples.blocks import BLOCK, commands
from tests.examples.shell import Differs, Shell


def record(page: str, shell: Shell) -> str:
    """Returns the page with what its commands print."""

    def again(found: re.Match[str]) -> str:
        text = found["text"]
        for command in [] if found["mark"] == "not run" else commands(text):
            if command.prompt == "#":
                continue  # What root types would change this machine.
            try:
                printed = shell.run(command)
            except Differs as difference:
                printed = difference.printed
            print(f"$ {command.text}{printed}", flush=True)
            if command.printed:
                shown = command.text + command.printed
                text = text.replace(shown, command.text + printed, 1)
        return found[0].replace(found["text"], text)

    return BLOCK.sub(again, page)


def main() -> None:
    """Records the pages that are named."""
    for page in map(Path, sys.argv[1:]):
        with tempfile.TemporaryDirectory() as folder, Shell(Path(folder)) as shell:
            page.write_text(record(page.read_text(), shell))


if __name__ == "__main__":
    main()
