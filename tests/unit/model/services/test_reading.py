"""Service files: what is read, and what is said of a file that can't be used."""

import json
from pathlib import Path

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.services import parse_service, read_services, reading

FULL = """\
# The example of docs/guides/services.md.
name: embedder
replicas: 6
exec: ["python", "-m", "embedder", "--port", 8080]
umask: 027
env: {VERSION: 1.10, DEBUG: no}
resources: {cpu: 0.5, memory: 8GiB, devices: {gpu: 0.25}}
ports: {http: auto}
health: {http: /ready}
"""


def problems(path: Path) -> list[str]:
    """The lines of the report, without the file's name."""
    with pytest.raises(ConfigError) as raised:
        read_services(str(path))
    return [line.removeprefix(f"{path}:") for line in raised.value.problems]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "web.yaml"


def test_plain_values_are_read_as_they_are_written(file: Path) -> None:
    file.write_text(FULL)
    (service,) = read_services(str(file))
    assert service.exec == ("python", "-m", "embedder", "--port", "8080")
    assert service.env == {"VERSION": "1.10", "DEBUG": "no"}
    assert (service.umask, service.replicas) == ("0027", 6)
    assert service.resources.devices == {"gpu": 0.25}


def test_documents_are_read_in_their_order(file: Path) -> None:
    file.write_text("---\nname: b\nexec: [b]\n---\n# nothing\n---\nname: a\nexec: [a]\n--- \n")
    assert [service.name for service in read_services(str(file))] == ["b", "a"]


def test_a_mark_within_a_text_separates_nothing(file: Path) -> None:
    file.write_text("name: a\nexec: [sh, -c, 'x --- y']\nenv:\n  A: |\n    ---\n    b\n")
    (service,) = read_services(str(file))
    assert service.env == {"A": "---\nb\n"}


def test_json_is_read_as_well(tmp_path: Path) -> None:
    file = tmp_path / "web.JSON"
    file.write_text(json.dumps({"name": "web", "exec": ["web"], "replicas": 3}, indent="\t"))
    assert read_services(str(file))[0].replicas == 3


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("exec: python -m shop", "3: exec: got 'python -m shop'"),
        ("exec: []", "3: exec: the program name is missing"),
        ("", "2: exec: there is nothing to run"),
        ("exec: [a]\npython: a:b", "4: python: exec and python exclude each other"),
        ("exec: [a]\nattached: true", "4: attached: exec and attached exclude each other"),
        ("attached: false", "2: exec: there is nothing to run"),
        ("attached: true\numask: '027'", "4: umask: an attached service has no processes"),
        ("attached: true\nhealth: {exec: [a]}", "4: health: an attached service has no"),
        ("attached: true\nstop: {signal: SIGINT}", "4: stop.signal: an attached service has"),
        ("python: shop", "3: python: got 'shop' (expected module:function"),
        ("exec: [a]\nreplica: 3", "4: replica: unknown key, did you mean replicas?"),
        ("exec: [a]\nmemory: 1GiB", "4: memory: unknown key here, it belongs to the block res"),
        ("exec: [a]\nplace: {select: a}", "4: place.select: unknown key here, it belongs to the t"),
        ("exec: [a]\nartifact: ./absent", "4: artifact: /"),
        ("exec: [a]\nartifact: https://a.example/b", "4: artifact: a URL needs the file's hash"),
        ("exec: [a]\nartifact: {url: 'http://a.example/b'}", "4: artifact.sha256: missing"),
        ("exec: [a]\nartifact: {url: 'ftp://a/b'}", "4: artifact.url: got 'ftp://a/b'"),
        ("exec: [a]\nartifact: {sha256: abc}", "4: artifact.sha256: got 'abc'"),
        ("exec: [a]\nartifact: {path: ., size: 1}", "4: artifact.size: can't be combined with"),
        ("exec: [a]\nartifact: {pth: .}", "4: artifact.pth: unknown key, did you mean path?"),
        ("attached: true\nartifact: .", "4: artifact: an attached service has no processes"),
        ("exec: [a]\nschedule: {cron: x}", "4: schedule: only a job has it"),
        ("exec: [a]\nkind: job", "4: kind: this is a job"),
        ("exec: [a]\nkind: per-node", "4: kind: got 'per-node', did you mean per_node?"),
        ("exec: [a]\nkind: per_node\nreplicas: 2", "5: replicas: a service of kind per_node has"),
        ("exec: [a]\nkind: per_node\nsingleton: true", "5: singleton: a per_node service can't"),
        ("exec: [a]\nreplicas: -1", "4: replicas: -1 is out of range"),
        ("exec: [a]\nreplicas: 100001", "4: replicas: 100001 is out of range"),
        ("exec: [a]\nsingleton: true\nreplicas: 2", "5: replicas: a singleton has one replica"),
        ("exec: [a]\nports: {a: 80, b: auto, c: 80}", "4: ports.c: 80 is the port a, too"),
        ("exec: [a]\nlogs: {max_bytes: 1KiB}", "4: logs.max_bytes: '1KiB' is out of range"),
        ("exec: [a]\nlogs: {files: 1001}", "4: logs.files: 1001 is out of range"),
        ("exec: [a]\nhealth: {exec: [b], every: 1ms}", "4: health.every: '1ms' is out of range"),
        ("exec: [a]\nports: {a: 1}\nhealth: {http: /a b}", "5: health.http: got '/a b'"),
        ("exec: [a]\nworkdir: srv", "4: workdir: got 'srv' (expected a path that begins with /)"),
        ("exec: [a]\numask: 999", "4: umask: not an octal file mode: '999'"),
        ("exec: [a]\nselect: zone in eu", "4: select: selector 'zone in eu': character 9"),
        ("exec: [a]\nenv: {A=B: c}", "4: env.\"A=B\": got 'A=B'"),
        ("exec: [a]\nplace: {max_per_zone: 1}", "4: place.max_per_zone: the label that tells"),
        ("exec: [a]\nresources: {memory: 3 GB?}", "4: resources.memory: not a size: '3 GB?'"),
        ("exec: [a]\nresources:\n  devices:\n    gpu: 1.5", "6: resources.devices.gpu: got '1.5'"),
        ("exec: [a]\nports: {http: 70000}", "4: ports.http: got '70000' (expected auto or a port"),
        ("exec: [a]\nhealth: {}", "4: health: exactly one probe is required"),
        ("exec: [a]\nhealth: {http: /x, tcp: true}", "4: health: exactly one probe is required"),
        ("exec: [a]\nhealth: {http: /x}", "4: health.port: missing (expected one of the service's"),
        ("exec: [a]\nports: {a: 1}\nhealth: {tcp: true, port: b}", "5: health.port: there is no p"),
        ("exec: [a]\nhealth: {exec: [b], port: a}", "4: health.port: an exec probe takes no port"),
        ("exec: [a]\nrestart: {delay: 1 s}", "4: restart.delay: not a duration: '1 s'"),
        ("exec: [a]\nrestart: {factor: 0.5}", "4: restart.factor: '0.5' is out of range"),
        ("exec: [a]\nrestart: {give_up: no}", "4: restart.give_up: got 'no' (expected never"),
        ("exec: [a]\nstop: {signal: TREM}", "4: stop.signal: not a signal name: 'TREM'"),
        ("exec: [a]\nstop: 60s", "4: stop: got '60s' (expected a block of keys)"),
        ("exec: [a]\nexec: [b]", "4: exec: given twice, first in line 3"),
        ("exec: [a]\nenv: *x", "4: the alias 'x' has no anchor"),
        (
            "exec: [a]\nenv:\n  CRON: */5 * * * *",
            "5: not YAML, did not find expected alphabetic or numeric character while scanning an "
            "alias (expected quotes around text that begins with *",
        ),
        ("exec: [a]\n---\n- web", "5: got a list (expected a block of keys)"),
        ("exec: [a]\n---\nname: a: b", "5: not YAML, mapping values are not allowed"),
        ("exec: [a]\n---\nname: web\nexec: [a]", "5: name: web is in line 2, too"),
    ],
)
def test_a_problem_has_its_line_and_its_key(file: Path, text: str, told: str) -> None:
    file.write_text(f"# A comment.\nname: web\n{text}\n")
    (found,) = problems(file)
    assert found.startswith(told)


@pytest.mark.parametrize(
    "pasted", ["```yaml\n{}```\n", "{}```\n", "~~~\n{}~~~\n", "{}---\n```\nname: b\n"]
)
def test_a_pasted_markdown_fence_is_named(file: Path, pasted: str) -> None:
    file.write_text(pasted.format("name: web\nexec: [a]\n"))
    (found,) = problems(file)
    assert "without the Markdown fence" in found


def test_a_service_needs_a_name(file: Path) -> None:
    file.write_text("exec: [a]\n")
    assert problems(file) == ["1: name: missing (expected a value, every service needs it)"]


def test_all_problems_of_all_documents_are_reported_together(file: Path) -> None:
    file.write_text("name: a\nexec: x\nport: {}\n---\nname: b\n---\nname: c\nexec: [c]\nlogs: 3\n")
    found = problems(file)
    assert [line.split(":")[0] for line in found] == ["2", "3", "5", "9"]


@pytest.mark.parametrize("content", [b"", b"# nothing\n", b"---\n---\n", b"null"])
def test_a_file_without_a_service_is_rejected(file: Path, content: bytes) -> None:
    file.write_bytes(content)
    with pytest.raises(ConfigError, match="contains no service definition"):
        read_services(str(file))


@pytest.mark.parametrize(
    ("content", "told"),
    [
        (b"name: a\nexec: [\xff]", ":2: byte 0xff is not UTF-8"),
        (b"#" * (1 << 20) + b"\n", ": too long"),
    ],
    ids=["bytes", "size"],
)
def test_a_non_text_file_is_rejected_by_name(file: Path, content: bytes, told: str) -> None:
    file.write_bytes(content)
    with pytest.raises(ConfigError) as raised:
        read_services(str(file))
    assert str(raised.value).startswith(f"{file}{told}")


def test_a_file_that_is_not_there_is_named(file: Path) -> None:
    with pytest.raises(ConfigError, match=r"web\.yaml: can't be read: No such file"):
        read_services(str(file))


def test_plain_data_has_problems_without_places() -> None:
    with pytest.raises(ConfigError) as raised:
        parse_service({"name": "web", "exec": "x", "replicas": "3", "user": None, "stop": None})
    assert [line.split(":")[0] for line in raised.value.problems] == ["exec", "replicas"]


def test_a_folder_is_read_in_order_of_name(tmp_path: Path) -> None:
    (tmp_path / "2.json").write_text('{"name": "a", "exec": ["a"]}')
    (tmp_path / "1.YML").write_text("name: b\nexec: [b]\n")
    (tmp_path / "3.yaml").write_text("# name: c\n")
    for other in ("README.md", ".#1.yaml", "1.yaml~"):
        (tmp_path / other).write_text("[")
    assert [service.name for service in read_services(str(tmp_path))] == ["b", "a"]
    (tmp_path / "4.yaml").write_text("name: b\nexec: [b]\n")
    with pytest.raises(ConfigError, match=r"4\.yaml:1: name: b is in .*1\.YML:1, too"):
        read_services(str(tmp_path))


def test_a_folder_without_service_files_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"the folder has 0 files named \*\.yaml"):
        read_services(str(tmp_path))


def test_too_many_documents_are_refused_before_one_is_read(file: Path) -> None:
    file.write_text("---\na: 1\n" * 110_000)
    with pytest.raises(ConfigError, match=r"too many documents \(expected at most 10000\)$"):
        read_services(str(file))


def test_reading_ends_when_the_report_is_full(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file.write_text("---\nname: a\n" * 10_000)
    checked, check = [], reading.checked
    monkeypatch.setattr(reading, "checked", lambda *args: checked.append(args) or check(*args))
    assert problems(file)[-1] == "… and more"
    assert len(checked) < 200


def test_the_documents_of_a_file_share_the_limit_on_aliases(file: Path) -> None:
    document = "---\nname: s{}\nexec: [&a " + "x" * 10_000 + ", *a" * 150 + "]\n"
    file.write_text("".join(map(document.format, range(3))))
    assert problems(file)[0].startswith("9: aliases expand beyond the size limit")
