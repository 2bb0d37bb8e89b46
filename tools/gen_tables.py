"""Writes the manual's tables of keys, limits, options and reads; `--check` fails if they differ.

They are committed, unlike the other references, because no command of the package prints them.
"""

import argparse
import sys
from pathlib import Path

from references import compose_keys, consistency, file_keys, limits, slurm_options

ROOT = Path(__file__).resolve().parent.parent
_KEYS, _LIMITS = ROOT / "docs/reference/file-keys.md", ROOT / "docs/reference/limits.md"
_SLURM, _COMPOSE = ROOT / "docs/reference/sbatch.md", ROOT / "docs/reference/compose.md"
_HTTP = ROOT / "docs/reference/http.md"


def main() -> int:
    """Return the process's exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, fail on a difference")
    is_check = parser.parse_args().check
    pages = {_KEYS: file_keys.page(), _LIMITS: limits.updated(_LIMITS.read_text(), ROOT)}
    pages[_SLURM] = slurm_options.updated(_SLURM.read_text())
    pages[_COMPOSE] = compose_keys.updated(_COMPOSE.read_text())
    pages[_HTTP] = consistency.updated(_HTTP.read_text())
    for path, text in pages.items():
        if not is_check:
            path.write_text(text)
        elif path.read_text() != text:
            print(f"{path.name} is not what the source gives: run `make openapi`", file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
