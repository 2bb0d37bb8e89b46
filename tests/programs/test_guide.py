"""The guide shows the files that the tests run."""

from __future__ import annotations

import pytest

from tests.programs.fleet import EXAMPLES
from zlayer_native import read_services

GUIDE = EXAMPLES.parents[1] / "docs" / "guides" / "real-programs.md"
FILES = sorted(path.name for path in EXAMPLES.glob("*.yaml"))


@pytest.mark.parametrize("name", FILES)
def test_the_guide_shows_each_service_file(name: str):
    assert f"```yaml\n# {name}\n{(EXAMPLES / name).read_text()}```" in GUIDE.read_text()
    assert len(read_services(EXAMPLES / name)) == 1


def test_the_guide_shows_the_start_script():
    assert f"```sh\n{(EXAMPLES / 'shop' / 'start.sh').read_text()}```" in GUIDE.read_text()
