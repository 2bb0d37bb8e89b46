"""`zlayerd debug bundle` collects diagnostic data and leaves out secrets."""

import json
import tarfile
from pathlib import Path

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from tests.vanishing_files import vanishing
from zlayer_native.model.services import parse_service, to_spec

PASSWORD = "correct-horse-battery-staple"


def unpacked(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        found = {}
        for entry in archive.getmembers():
            content = archive.extractfile(entry)
            assert content is not None
            found[entry.name.removeprefix("zlayerd-debug/")] = content.read().decode()
        return found


def test_a_bundle_has_cluster_machine_and_log_data_but_no_secret(
    zlayerd: Zlayerd, cluster: FakeCluster, tmp_path: Path
) -> None:
    cluster.state.add_node(1000, "w00")
    token = zlayerd("token", "create", "-q").out.strip()
    spec = {"name": "web", "exec": ["serve", f"--password={PASSWORD}"], "env": {"PASS": PASSWORD}}
    cluster.state.services.add("web", dict(to_spec(parse_service(spec))))
    key = "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49AgEGCCqG\n-----END PRIVATE KEY-----"
    log = f"started\nfor debugging: {token} {cluster.secret}\n{key}\nended\n"
    file = tmp_path / "bundle.tar.gz"

    done = zlayerd("debug", "bundle", file, "--log", "-", stdin=log)

    assert done.out.startswith(f"{file}: ")
    assert file.stat().st_mode & 0o777 == 0o600
    found = unpacked(file)
    assert json.loads(found["cluster/nodes.json"])["items"][0]["name"] == "w00"
    assert json.loads(found["cluster/services.json"])["items"][0]["name"] == "web"
    assert json.loads(found["machine/machine.json"])["cpu_cores"] > 0
    assert "data_dir" in found["machine/configuration.txt"]
    assert found["logs/standard-input"].startswith("started\n")
    assert found["logs/standard-input"].endswith("\nended\n")
    everything = "".join(found.values())
    for secret in (PASSWORD, token, cluster.secret, key.splitlines()[1]):
        assert secret not in everything


def test_a_variable_is_left_out_of_logs_and_arguments_out_of_a_programs_name(
    zlayerd: Zlayerd, cluster: FakeCluster, tmp_path: Path
) -> None:
    spec = {"name": "web", "exec": ["serve --pin=47110815"], "env": {"PASS": PASSWORD}}
    cluster.state.services.add("web", dict(to_spec(parse_service(spec))))
    file = tmp_path / "bundle.tar.gz"
    zlayerd("debug", "bundle", file, "--log", "-", stdin=f"could not start: {PASSWORD}: gone\n")
    found = unpacked(file)
    assert found["logs/standard-input"] == "could not start: (left out): gone\n"
    assert "47110815" not in found["cluster/services.json"]


def test_without_a_server_it_has_the_rest(alone: Zlayerd, tmp_path: Path) -> None:
    file = tmp_path / "bundle.tar.gz"
    done = alone("debug", "bundle", file, "--addr", "http://127.0.0.1:1", "-o", "json")
    found = json.loads(done.out)
    assert "cluster" in found["problems"]
    assert "machine/versions.json" in found["files"]
    assert json.loads(unpacked(file)["missing.json"]) == found["problems"]


def test_the_data_folder_is_listed_although_an_entry_vanishes(
    alone: Zlayerd, tmp_path: Path
) -> None:
    data, config, file = tmp_path / "state", tmp_path / "own.toml", tmp_path / "bundle.tar.gz"
    for name in ("fleeting", "lasting/inner"):
        (data / name).mkdir(parents=True)
    config.write_text(f'data_dir = "{data}"\n')
    with vanishing(data / "fleeting"):
        alone("debug", "bundle", file, "--addr", "http://127.0.0.1:1", "--config", config)
    _, *lines = unpacked(file)["machine/data-folder.txt"].splitlines()
    assert [line.split()[-1] for line in lines] == ["lasting", "lasting/inner"]


def test_the_arguments_of_the_passphrase_command_are_left_out(
    alone: Zlayerd, tmp_path: Path
) -> None:
    config, file = tmp_path / "own.toml", tmp_path / "bundle.tar.gz"
    config.write_text('[ca]\npassphrase_command = "/bin/echo open-sesame"\n')
    alone("debug", "bundle", file, "--addr", "http://127.0.0.1:1", "--config", config)
    found = unpacked(file)
    assert "/bin/echo" in found["machine/configuration.txt"]
    assert "open-sesame" not in "".join(found.values())


def test_a_bundle_never_overwrites_a_file(alone: Zlayerd, tmp_path: Path) -> None:
    file = tmp_path / "bundle.tar.gz"
    file.write_text("mine")
    assert "exists" in alone("debug", "bundle", file, code=1).err
    assert file.read_text() == "mine"
