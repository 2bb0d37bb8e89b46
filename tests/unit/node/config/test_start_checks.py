"""`zlayerd config validate` as a start would: files, modes, certificates, folders."""

import datetime
import json
import os
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.unit.node.config.documents import LEAST, RAFT, SERVER, STATIC, TOKEN, WORKER, bent
from zlayer_native.cli.verbs.daemons.config import app
from zlayer_native.errors import ConfigError
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.keys import key_pem, new_key
from zlayer_native.identity.passphrase import read_passphrase
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.node.config import CaConfig
from zlayer_native.node.serving.http.tls_files import tls_context


@pytest.fixture(autouse=True)
def _clean(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in os.environ:
        if name.startswith("ZLAYER_"):
            monkeypatch.delenv(name)


def validate(tmp_path: Path, cluster: dict[str, Any], *options: str, **document: Any) -> Result:
    """Validates a document whose data folder is `data`; the tree is the same after it."""
    path = tmp_path / "zlayerd.json"
    whole = {"data_dir": str(tmp_path / "data"), **document, "cluster": cluster}
    path.write_text(json.dumps(whole, indent=1))
    before = tree(tmp_path)
    result = CliRunner().invoke(app.build(), ["validate", str(path), *options])
    assert tree(tmp_path) == before
    assert isinstance(result.exception, SystemExit | None), result.exception
    return result


def tree(root: Path) -> dict[str, tuple[int, int]]:
    return {str(path): (path.lstat().st_mode, path.lstat().st_mtime_ns) for path in root.rglob("*")}


def problems(result: Result) -> list[str]:
    """Key and text of each problem."""
    assert result.exit_code == 1, result.stdout
    first, *lines = (line for line in result.stderr.splitlines() if not line.startswith("warn"))
    assert first.startswith("error: ")
    assert f" {len(lines)} problem" in first
    return [re.sub(r"^\S*zlayerd\.json:\d+: ", "", line) for line in lines]


def test_the_http_api_may_share_the_port_of_the_probes(tmp_path: Path) -> None:
    Authority.create(tmp_path / "data" / "cluster")
    peers = [{"id": 2, "api_addr": "127.0.0.1:3669"}]
    assert validate(tmp_path, bent(STATIC, peers=peers)).exit_code == 0


def test_the_account_of_replicas_must_exist(tmp_path: Path) -> None:
    found = problems(validate(tmp_path, {"mode": "single-node"}, services={"user": "no-such-user"}))
    assert found == ["services.user: there is no user no-such-user on this machine"]


@pytest.mark.parametrize("name", LEAST)
def test_an_empty_machine_is_fine_where_a_start_makes_all_itself(tmp_path: Path, name: str) -> None:
    cluster = LEAST[name]
    if name in ("raft", "static", "server"):
        cluster = bent(cluster, node_id=1, peers=cluster["peers"][:1])
    assert validate(tmp_path, cluster).exit_code == 0


@pytest.mark.parametrize("cluster", [RAFT, STATIC, SERVER], ids=["raft", "static", "server"])
def test_servers_of_a_cluster_need_its_ca(tmp_path: Path, cluster: dict[str, Any]) -> None:
    (line,) = problems(validate(tmp_path, cluster))
    assert f"{tmp_path}/data/cluster holds no CA" in line
    assert validate(tmp_path, cluster, "--no-files").exit_code == 0
    Authority.create(tmp_path / "data" / "cluster")
    assert validate(tmp_path, cluster).exit_code == 0


@pytest.mark.parametrize(
    ("name", "change", "told"),
    [
        ("data/mine", lambda path: path.parent.chmod(0o755) or path.touch(), "users access: ch"),
        ("data/control", lambda path: path.symlink_to("cluster"), "is a symbolic link"),
        ("data/cluster/ca.key", lambda path: path.chmod(0o644), "is too open: chmod 600"),
        ("data/cluster/ca.key", lambda path: path.write_text("x"), "no readable private key"),
        ("data/cluster/ca.pem", lambda path: path.unlink(), "No such file"),
        ("data/cluster/server-1.pem", lambda path: path.chmod(0o604), "is too open: chmod 600"),
        ("data/cluster/server-1.pem", lambda path: path.write_text("x"), "no readable private key"),
        ("data/api-tokens.json", lambda path: path.chmod(0o666), "is too open: chmod 600"),
        ("data/api-tokens.json", lambda path: path.write_text("{"), "api-tokens.json: "),
    ],
)
def test_validate_reports_what_a_server_start_would_reject(
    tmp_path: Path, name: str, change: Any, told: str
) -> None:
    authority = Authority.create(tmp_path / "data" / "cluster")
    ServerCertificates(authority, tmp_path / "data" / "cluster", 1).server()
    tokens = tmp_path / "data" / "api-tokens.json"
    tokens.write_text('{"version": 1, "tokens": []}')
    tokens.chmod(0o600)
    change(tmp_path / name)
    found = problems(validate(tmp_path, SERVER))
    assert len(found) == 1, found
    assert told in found[0]


def test_validate_accepts_what_a_start_would_repair(tmp_path: Path) -> None:
    Authority.create(tmp_path / "data" / "cluster")
    for path in (tmp_path / "data").rglob("*"):
        path.chmod(path.stat().st_mode | 0o070)
    (tmp_path / "data").chmod(0o2775)
    before = [path.stat().st_mode for path in (tmp_path / "data").rglob("*")]
    assert validate(tmp_path, SERVER).exit_code == 0
    assert [path.stat().st_mode for path in (tmp_path / "data").rglob("*")] == before


def test_a_folder_that_can_t_be_made_is_one_problem(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("a file")
    (line,) = problems(validate(tmp_path, {"mode": "single-node"}))
    assert line.startswith("data_dir: ")
    assert "is not a folder" in line
    (line,) = problems(
        validate(tmp_path, {"mode": "single-node"}, data_dir=str(tmp_path / "data" / "below"))
    )
    assert "can't be created: Not a directory" in line


def tls(tmp_path: Path) -> tuple[Path, Path]:
    key = new_key()
    now = datetime.datetime.now(datetime.UTC)
    cert_file, key_file = tmp_path / "cert.pem", tmp_path / "key.pem"
    cert_file.write_bytes(profiles.pem(profiles.sign_ca(key, "c1", now)))
    key_file.write_bytes(key_pem(key))
    return cert_file, key_file


def test_tls_pairs_load_and_match(tmp_path: Path) -> None:
    cert_file, key_file = tls(tmp_path)
    http = {"cert_file": str(cert_file), "key_file": str(key_file)}
    single = {"mode": "single-node"}
    assert validate(tmp_path, single, http=http).exit_code == 0
    key_file.write_bytes(key_pem(new_key()))
    with pytest.raises(ConfigError) as refused:
        tls_context(cert_file, key_file)
    (line,) = problems(validate(tmp_path, single, http=http))
    assert line == f"http.cert_file: {refused.value}"
    key_file.unlink()
    (line,) = problems(validate(tmp_path, single, http=http))
    assert "No such file" in line


def test_all_problems_are_in_one_report(tmp_path: Path) -> None:
    (tmp_path / "data").touch()
    (tmp_path / "ca").touch()
    http = {"cert_file": str(tmp_path / "no.pem"), "key_file": str(tmp_path / "no.key")}
    cluster = bent(SERVER, peers=SERVER["peers"][:1], worker_ca_dir=str(tmp_path / "ca"))
    found = problems(validate(tmp_path, cluster, http=http))
    assert [line.split(": ")[0] for line in found] == [
        "data_dir",
        "http.cert_file",
        "cluster.worker_ca_dir",
    ]


def test_a_worker_s_token_is_read_unless_it_has_an_identity(tmp_path: Path) -> None:
    token = tmp_path / "token"
    cluster = bent(WORKER, token_file=str(token), identity_dir=str(tmp_path / "identity"))
    (line,) = problems(validate(tmp_path, cluster))
    assert line == f"cluster.token_file: {token}: No such file or directory"
    token.write_text(TOKEN)
    (line,) = problems(validate(tmp_path, cluster))
    assert "cluster.token_file: this is not a usable token" in line
    token.write_text(Authority.create(tmp_path / "ca").token_signer.issue(claims()))
    assert validate(tmp_path, cluster).exit_code == 0
    assert validate(tmp_path, bent(cluster, token_file="-")).exit_code == 0
    token.unlink()
    write_identity(tmp_path / "identity")
    assert validate(tmp_path, cluster).exit_code == 0
    (tmp_path / "identity" / "key.pem").chmod(0o644)
    (line,) = problems(validate(tmp_path, cluster))
    assert line.startswith("cluster.identity_dir: ")
    assert "is too open: chmod 600" in line


def claims() -> Any:
    from tests.unit.identity.token_claims import claims as made

    return made()


def write_identity(folder: Path) -> None:
    from zlayer_native.identity.store import Identity, IdentityStore

    authority = Authority.create(folder.parent / "other-ca")
    key = new_key()
    certificate = authority.sign_worker(
        1000, key.public_key(), serial=5, not_after=authority.worker_not_after()
    )
    IdentityStore(folder).save(
        Identity.of(profiles.pem(certificate).decode(), key_pem(key).decode(), authority.ca_pem)
    )


def test_sealed_keys_are_checked_with_their_passphrase(tmp_path: Path) -> None:
    file, other = tmp_path / "passphrase", tmp_path / "other"
    for each in (file, other):
        each.write_text(each.name * 5)
        each.chmod(0o600)
    found = read_passphrase(CaConfig(passphrase_file=file))
    Authority.create(tmp_path / "data" / "cluster", passphrase=found)
    assert validate(tmp_path, SERVER, ca={"passphrase_file": str(file)}).exit_code == 0
    (line,) = problems(validate(tmp_path, SERVER, ca={"passphrase_file": str(other)}))
    assert f"the passphrase of {other} does not open it" in line
    (line,) = problems(validate(tmp_path, SERVER, ca={"passphrase_file": str(tmp_path / "gone")}))
    assert line.startswith("ca.passphrase_file: ")
    # systemd hands a credential to the service alone.
    assert validate(tmp_path, SERVER).exit_code == 0
    (tmp_path / "data" / "cluster" / "ca.key").chmod(0o604)
    assert "ca.key" in problems(validate(tmp_path, SERVER))[0]
