"""The dashboard's files: their size, their list and their libraries."""

import gzip
import re
import runpy
from pathlib import Path

ROOT = Path(__file__).parents[2]
STATIC = ROOT / "python/zlayer_native/api/ui/static"


def test_all_that_a_browser_loads_is_at_most_117_kb_compressed():
    loaded = [path for path in STATIC.rglob("*.*") if path.suffix != ".LICENSE"]
    assert sum(len(gzip.compress(path.read_bytes())) for path in loaded) <= 117_000


def test_the_page_names_every_file_so_that_none_is_fetched_from_a_server_that_has_gone():
    named = re.findall(r'(?:href|src)="([^"]+)"', (STATIC / "index.html").read_text())
    found = [path for path in STATIC.rglob("*") if path.suffix in (".js", ".css", ".svg")]
    assert sorted(named) == sorted(str(path.relative_to(STATIC)) for path in found)


def test_no_module_turns_text_into_markup():
    own = [path for path in STATIC.rglob("*.js") if path.parent.name != "vendor"]
    sinks = re.compile(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write", re.IGNORECASE)
    assert own
    assert [path.name for path in own if sinks.search(path.read_text())] == []


def test_the_libraries_are_the_pinned_ones_and_have_their_licences():
    expected = set()
    for package in runpy.run_path(str(ROOT / "tools/vendor_ui.py"))["PACKAGES"]:
        expected |= {*package.files, f"{package.name}.LICENSE"}
        for name in package.files:
            text = (STATIC / "vendor" / name).read_text()
            assert text.startswith(f"/* {package.name}@{package.version};")
    assert {path.name for path in (STATIC / "vendor").iterdir()} == expected
