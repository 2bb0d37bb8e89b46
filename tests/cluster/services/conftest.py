from collections.abc import Iterator

import pytest

from tests.cluster.support.operating import Operator


@pytest.fixture(scope="module")
def operator() -> Iterator[Operator]:
    """A server and two workers, which the tests of a module share."""
    with Operator(workers=2) as running:
        yield running
