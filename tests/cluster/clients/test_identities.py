"""The identity of a client belongs to its token and cluster."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


def new_token(cluster: TemporaryCluster, prefix: str, file: Path) -> Path:
    address, secret = cluster.env["ZLAYER_ADDR"], cluster.env["ZLAYER_TOKEN_FILE"]
    with blocking.connect(address, token_file=secret) as connection:
        file.write_text(connection.tokens.create(role="client", allow=[f"kv:rw:{prefix}/"]).token)
    return file


def identity(cluster: TemporaryCluster, folder: Path, **token) -> tuple[int, list[str]]:
    """Return the id of a client, and the prefixes that it may write."""
    servers, writable = cluster.client_options()["servers"], []
    with blocking.Client(servers=servers, data_dir=folder / "data", **token) as client:
        for prefix in ("shop", "billing"):
            with contextlib.suppress(zl.NotGranted):
                client.values.put(f"{prefix}/key", "")
                writable.append(prefix)
        return client.node_id, writable


def test_each_token_has_its_own_identity_even_once_its_file_is_gone(cluster, tmp_path: Path):
    files = {name: new_token(cluster, name, tmp_path / name) for name in ("shop", "billing")}
    shop = identity(cluster, tmp_path, token_file=files["shop"])
    assert identity(cluster, tmp_path) == shop
    billing = identity(cluster, tmp_path, token_file=files["billing"])
    assert (shop[1], billing[1]) == (["shop"], ["billing"])
    assert identity(cluster, tmp_path, token=files["billing"].read_text()) == billing
    for file, expected in zip(files.values(), (shop, billing), strict=True):
        file.unlink()
        assert identity(cluster, tmp_path, token_file=file) == expected
    with pytest.raises(zl.IdentityError, match="misspelt"):
        identity(cluster, tmp_path, token_file=tmp_path / "misspelt")
    with pytest.raises(zl.ConfigError, match="identities of 2 tokens"):
        identity(cluster, tmp_path)
    with pytest.raises(zl.TokenInvalid):
        identity(cluster, tmp_path, token="nonsense")


def test_a_new_token_in_the_same_file_enrols_in_a_rebuilt_cluster(cluster, tmp_path: Path):
    file = tmp_path / "token"
    with TemporaryCluster(timeout=PATIENCE) as former:
        assert identity(former, tmp_path, token_file=new_token(former, "shop", file))[1] == ["shop"]
    rebuilt = identity(cluster, tmp_path, token_file=new_token(cluster, "billing", file))
    file.unlink()
    assert (rebuilt[1], identity(cluster, tmp_path, token_file=file)) == (["billing"], rebuilt)


def test_an_identity_of_0_6_0_stays_with_the_token_that_enrolled_it(cluster, tmp_path: Path):
    files = {name: new_token(cluster, name, tmp_path / name) for name in ("shop", "billing")}
    shop = identity(cluster, tmp_path, token_file=files["shop"])
    (tmp_path / "data/client/identity/token.json").unlink()  # Release 0.6.0 wrote none.
    assert identity(cluster, tmp_path, token_file=files["billing"])[1] == ["billing"]
    assert identity(cluster, tmp_path, token_file=tmp_path / "gone") == shop
    assert identity(cluster, tmp_path, token_file=files["shop"]) == shop
