"""Builds the documentation's site into target/site: the pages of the repository, and references.

References are made from the source each time. The site has the repository's folders, so that a
link between pages is right on both. A link that leads nowhere ends the build.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from references import command_line, configuration, http_api, metrics, python_api

ROOT = Path(__file__).resolve().parent.parent
SITE = ROOT / "target" / "site"

#: Files and folders whose pages are on the site.
_SOURCES = (
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "benches/README.md",
    "benches/results/README.md",
    "docs",
    "examples",
    "rust/zlayer-guard/README.md",
    "tests/README.md",
    "tests/faults.md",
)
_REFERENCES = {
    "command-line": command_line.page,
    "configuration": configuration.page,
    "http-api": http_api.page,
    "metrics": metrics.page,
    "python-api": python_api.page,
}


def main() -> int:
    """Return the exit code of the site's generator."""
    shutil.rmtree(SITE, ignore_errors=True)
    pages = SITE / "pages"
    for source in _SOURCES:
        target = pages / source
        target.parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / source).is_dir():
            shutil.copytree(ROOT / source, target, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / source, target)
    for name, page in _REFERENCES.items():
        (pages / "docs" / "reference" / f"{name}.md").write_text(page())
    settings = Path(shutil.copy(ROOT / "docs" / "zensical.toml", SITE))
    # The generator leaves out what is listed there and missing, without a word.
    listed = re.findall(r'"([^"]+\.md)"', settings.read_text())
    if missing := [page for page in listed if not (pages / page).is_file()]:
        print(f"docs/zensical.toml lists pages that are missing: {missing}", file=sys.stderr)
        return 1
    program = Path(sys.executable).parent / "zensical"
    return subprocess.run([program, "build", "--strict"], cwd=SITE, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
