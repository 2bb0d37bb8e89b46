"""`zlayerd import` with the real Compose, and without an engine."""

import os
import shutil
import stat
from pathlib import Path

import pytest
import yaml

from tests.cluster.containers.registry import Registry
from tests.ports import free_port
from tests.requirements import require
from tests.unit.cli.running import Done, Zlayerd
from tests.unit.compose.projects import SAMPLE


@pytest.fixture
def zlayerd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Zlayerd:
    """The command in a copy of the sample, with no program on PATH but `docker-compose`."""
    require(by="test-programs-setup", **{"docker-compose": "docker-compose of conda-forge"})
    shutil.copytree(SAMPLE, tmp_path, dirs_exist_ok=True)
    (tmp_path / "variables").rename(tmp_path / ".env")
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "docker-compose").symlink_to(shutil.which("docker-compose") or "")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-engine")
    monkeypatch.chdir(tmp_path)
    return Zlayerd(monkeypatch, capsys, ["hush"])


def test_importing_the_sample_gives_the_recorded_output(zlayerd: Zlayerd):
    options = ("--host-network", "--out", "app.yaml", "--secrets", "passwords")
    done = zlayerd("import", "compose.yaml", *options)
    assert Path("app.yaml").read_text() == (SAMPLE / "imported.txt").read_text()
    assert "  shop-mail-token: the variable MAIL_TOKEN (no value here)" in done.err
    password = Path("passwords/shop-db-password")
    assert password.read_text() == "hush$db"
    assert [stat.S_IMODE(one.stat().st_mode) for one in (password, password.parent)] == [
        0o600,
        0o700,
    ]
    assert "app.yaml exists" in zlayerd("import", "compose.yaml", "--out", "app.yaml", code=1).err


def import_with_key(zlayerd: Zlayerd, service: str, code: int = 0) -> Done:
    keys = "{image: a, environment: {API_KEY: hush}}"
    Path("a.yaml").write_text(f"{{name: shop, services: {{{service}: {keys}}}}}")
    return zlayerd("import", "a.yaml", code=code)


def test_a_service_does_not_get_the_secret_of_the_one_that_it_replaces(zlayerd: Zlayerd):
    first = import_with_key(zlayerd, "mail")
    assert "API_KEY: shop-api-key" in first.out
    assert "keep zlayer-import.lock" in first.err
    for _ in range(2):
        assert "API_KEY: shop-billing-api-key" in import_with_key(zlayerd, "billing").out
    assert "hush" not in Path("zlayer-import.lock").read_text()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_lock_file_that_was_saved_on_windows_still_protects(zlayerd: Zlayerd, encoding: str):
    import_with_key(zlayerd, "mail")
    lock = Path("zlayer-import.lock")
    lock.write_text(lock.read_text(), encoding=encoding, newline="\r\n")
    assert "API_KEY: shop-billing-api-key" in import_with_key(zlayerd, "billing").out


DAMAGED = "expected the services of each secret"
BAD_LOCKS = {
    "empty": ("", DAMAGED),
    "conflict": ("<<<<<<< HEAD\nversion: 1\nsecrets: {a: {b: [c]}}", DAMAGED),
    "no services": ("version: 1\nsecrets: {a: [b]}", DAMAGED),
    "no text": ("version: 1\nsecrets: {a: {b: [1]}}", DAMAGED),
    "newer": ("version: 2\nsecrets: {}", "has format 2"),
    "large": ("version: 1\nsecrets: {}\n" + "#" * 2**20, "larger than 1 MiB"),
}


@pytest.mark.parametrize(("text", "problem"), BAD_LOCKS.values(), ids=BAD_LOCKS)
def test_a_bad_lock_file_is_refused(zlayerd: Zlayerd, text: str, problem: str):
    Path("zlayer-import.lock").write_text(text)
    done = import_with_key(zlayerd, "mail", code=1)
    assert f"zlayer-import.lock: {problem}" in done.err
    assert (done.out, Path("zlayer-import.lock").read_text()) == ("", text)


def test_a_lock_file_that_can_not_be_written_is_an_error(zlayerd: Zlayerd):
    Path("zlayer-import.lock").symlink_to("missing/file")
    done = import_with_key(zlayerd, "mail", code=1)
    assert ("zlayer-import.lock can't be written" in done.err, done.out) == (True, "")


def test_the_output_goes_to_standard_output_and_the_notes_do_not(zlayerd: Zlayerd):
    Path("a.yaml").write_text("services: {a: {image: a, user: $WHO, environment: {PW: x$hush}}}")
    Path("a.override.yaml").touch()
    done = zlayerd("import", "--host-network", "a.yaml")
    assert done.out.startswith("name: a\nimage: a\n")
    assert "a.override.yaml: not read" in done.err
    assert "variables (WHO, one inside a value): not set" in done.err
    assert done.err.startswith("warning: containers use their node's network")


def test_private_networks_publish_what_compose_does(zlayerd: Zlayerd):
    Path("a.yaml").write_text("""
        name: shop
        networks: {back: {internal: true}}
        services:
          db: {image: a, networks: [back], ports: [5432:5432]}
          web:
            image: a
            networks: [default, back]
            links: [db:store]
            extra_hosts: [host.docker.internal:host-gateway]
            ports: [22:22, 127.0.0.1:81-82:91-92/udp, 3000, "[::1]:83:83"]
    """)
    assert "--allow-outbound db" in zlayerd("import", "--offline", "a.yaml", code=1).err
    done = zlayerd("import", "--offline", "--allow-outbound", "db", "a.yaml")
    db, web = yaml.safe_load_all(done.out)
    assert (db["network"], db["aliases"], "publish" in db) == ("shop_back", ["store"], False)
    assert web["network"] == ["shop", "shop_back"]
    assert web["publish"] == ["22:22", "127.0.0.1:81-82:91-92/udp"]
    assert "extra_hosts" not in done.err


def test_import_reads_an_images_health_check_with_skopeo(
    request: pytest.FixtureRequest, tmp_path: Path
):
    require(by="test-programs-setup", **{name: name for name in ("skopeo", "docker-registry")})
    whole_path = os.environ["PATH"]
    with Registry(tmp_path, free_port()).running() as registry:
        zlayerd = request.getfixturevalue("zlayerd")  # It narrows PATH.
        image = registry.push("a:1", {"/a": b""}, Healthcheck={"Test": ["CMD", "ok"]})
        Path("a.yaml").write_text(f"services: {{a: {{image: {image}}}, b: {{image: {image}0}}}}")
        assert "skopeo is not installed" in zlayerd("import", "--network", "a.yaml").err
        zlayerd.monkeypatch.setenv("PATH", whole_path)
        done = zlayerd("import", "--network", "a.yaml")
    assert next(yaml.safe_load_all(done.out))["health"]["exec"] == ["ok"]
    assert "(b): the image was not read (its registry does not have it)" in done.err
    assert "can't be reached" in zlayerd("import", "--network", "a.yaml").err


def test_a_variable_in_a_key_with_fixed_values_changes_nothing_else(zlayerd: Zlayerd):
    Path("included.yaml").write_text("services: {tool: {image: a, command: 'run ${TOOL_TOKEN}'}}")
    zlayerd.monkeypatch.setenv("TOOL_TOKEN", "hush")
    results = []
    zlayerd("import", "compose.yaml")  # Only the first import announces the lock file.
    for policy, cgroup in (("always", "host"), ("${POLICY:-always}", "${CGROUP:-host}")):
        keys = f"pull_policy: '{policy}', cgroup: '{cgroup}', ports: !override ['${{P:-81}}:80']"
        Path("more.yaml").write_text(f"include: [included.yaml]\nservices: {{web: {{{keys}}}}}")
        done = zlayerd("import", "compose.yaml", "more.yaml")
        results.append((done.out, done.err))
    assert results[0] == results[1]


@pytest.mark.parametrize(
    ("service", "variables", "message"),
    [
        ("{image: a, ports: 80}", "", "services.a.ports must be a"),
        ("{image: a, pull_policy: '${P}'}", "P=hush", "services.a.pull_policy"),
        ("{image: a, environment: 5}", "", "services.a.environment must be a"),
        ("{image: a, depends_on: [b]}", "", 'undefined service "b"'),
        ("{image: a, environment: {A: 'x${hush'}}", "", "services.a.environment.A"),
        ("{image: a, environment: {A: *hush}}", "", "unknown anchor"),
        ("{image: a}", "A='hush", "unterminated quoted value"),
        ("{image: a}", "A+hush!", "line 1"),
        ("{image: 'a:${TOKEN}'}", "TOKEN=hush", "image has the variable TOKEN"),
    ],
)
def test_an_error_names_its_location_and_leaks_no_value(
    zlayerd: Zlayerd, service: str, variables: str, message: str
):
    Path("bad.yaml").write_text(f"services: {{a: {service}}}")
    Path(".env").write_text(variables)
    done = zlayerd("import", "bad.yaml", "--secrets", "passwords", code=1)
    assert message in done.err
    assert (done.out, Path("passwords").exists()) == ("", False)


def test_without_compose_or_its_file_the_error_says_so(zlayerd: Zlayerd):
    assert "other.yaml: no such file" in zlayerd("import", "other.yaml", code=1).err
    program = Path("bin/docker-compose")
    program.unlink()
    assert "nor `docker-compose` is installed" in zlayerd("import", "compose.yaml", code=1).err
    program.write_text("#!/bin/sh\necho 1.29.2\n")
    program.chmod(0o755)
    assert "is version 1: install" in zlayerd("import", "compose.yaml", code=1).err
