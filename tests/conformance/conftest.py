"""One real server for all tests of the client."""

from collections.abc import Iterator

import pytest

from tests.harness import Cluster, cluster


@pytest.fixture(scope="package")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    root = tmp_path_factory.mktemp("conformance")
    with cluster(root, heartbeat_min_ttl=2, heartbeat_grace=10) as cluster_:
        yield cluster_
