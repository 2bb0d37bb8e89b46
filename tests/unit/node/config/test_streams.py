"""Configurations of other programs: byte order marks, line ends, pipes, service variables."""

import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from tests.unit.node.config.documents import load
from zlayer_native.errors import ConfigError
from zlayer_native.model.readers import source
from zlayer_native.node.config import load_config

YAML = "name: n\ncluster: {mode: worker-tier, role: worker, servers: ['127.0.0.1:3670']}\n"
TEXTS = {
    "b.yaml": YAML,
    "b.toml": 'name = "n"\n[cluster]\nmode = "worker-tier"\nrole = "worker"\n'
    'servers = ["127.0.0.1:3670"]\n',
    "b.json": '{"name": "n",\n "cluster": {"mode": "worker-tier", "role": "worker",\n'
    ' "servers": ["127.0.0.1:3670"]}}\n',
}


@pytest.mark.parametrize("mark", ["", "\ufeff"], ids=["plain", "mark"])
@pytest.mark.parametrize("end", ["\n", "\r\n"], ids=["LF", "CRLF"])
@pytest.mark.parametrize("name", TEXTS)
def test_a_mark_and_line_ends_make_no_difference(
    tmp_path: Path, name: str, mark: str, end: str
) -> None:
    text = (mark + TEXTS[name]).replace("\n", end).encode()
    assert load(tmp_path / name, text) == load(tmp_path / f"plain-{name}", TEXTS[name])
    # The same without an extension, by the content.
    assert load(tmp_path / "no-extension", text) == load(tmp_path / name, TEXTS[name])


@pytest.mark.parametrize("end", ["\n", "\r\n"], ids=["LF", "CRLF"])
def test_a_mark_moves_no_line(tmp_path: Path, end: str) -> None:
    with pytest.raises(ConfigError, match=r":2: name: given twice, first in line 1"):
        load(tmp_path / "a.yaml", f"\ufeffname: a{end}name: b{end}".encode())


def piped(text: str) -> int:
    """The reading end of a pipe whose writer is done."""
    reading, writing = os.pipe()
    with os.fdopen(writing, "w") as file:
        file.write(text)
    return reading


@pytest.mark.parametrize("name", TEXTS)
def test_a_pipe_is_read_to_its_end(name: str) -> None:
    reading = piped(TEXTS[name])
    try:
        assert load_config(f"/dev/fd/{reading}", env={}).name == "n"
    finally:
        os.close(reading)


def test_a_slow_writer_is_waited_for(tmp_path: Path) -> None:
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    begun = threading.Event()

    def write() -> None:
        begun.wait(30)
        with fifo.open("w") as file:
            for line in YAML.splitlines(keepends=True):
                file.write(line)
                file.flush()

    writer = threading.Thread(target=write)
    writer.start()
    begun.set()
    assert load_config(fifo, env={}).name == "n"
    writer.join()


def test_a_writer_that_never_ends_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source, "STREAM_SECS", 0.2)
    reading, writing = os.pipe()
    try:
        os.write(writing, b"name: n\n")
        with pytest.raises(ConfigError, match="is a pipe whose writer did not finish in time"):
            load_config(f"/dev/fd/{reading}", env={})
    finally:
        os.close(reading)
        os.close(writing)


def test_a_pipe_has_the_limit_of_a_file() -> None:
    reading, writing = os.pipe()

    def write() -> None:
        with os.fdopen(writing, "wb") as file:
            file.write(b"#" * (source.SOURCE_BYTES_MAX + 1))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        with pytest.raises(ConfigError, match=r"too long \(expected at most 1048576 bytes\)"):
            load_config(f"/dev/fd/{reading}", env={})
    finally:
        writer.join()
        os.close(reading)


def validate(argument: str, **how: object) -> subprocess.CompletedProcess[str]:
    env = {key: value for key, value in os.environ.items() if not key.startswith("ZLAYER_")}
    command = [sys.executable, "-m", "zlayer_native.cli", "config", "validate", argument]
    return subprocess.run(command, capture_output=True, text=True, env=env, check=False, **how)  # type: ignore[call-overload, no-any-return]


@pytest.mark.parametrize("argument", ["-", "/dev/stdin"])
def test_standard_input_can_be_validated(argument: str, tmp_path: Path) -> None:
    done = validate(argument, input=f"data_dir: {tmp_path}/d\n" + YAML)
    assert done.returncode == 0, done.stderr
    assert done.stdout == f"{argument}: valid, mode worker-tier (worker)\n"


def test_a_problem_of_standard_input_names_it(tmp_path: Path) -> None:
    done = validate("-", input="nme: n\n")
    assert done.returncode == 1
    assert "standard input:1: nme: unknown key, did you mean name?" in done.stderr
    file = tmp_path / "a.yaml"
    file.write_text("nme: n\n")
    with file.open() as stdin:
        assert "standard input:1: nme" in validate("-", stdin=stdin).stderr
    assert "is a device" in validate("-", stdin=subprocess.DEVNULL).stderr


#: As Kubernetes sets them for the Services zlayer and zlayer-http.
SERVICES = {
    "ZLAYER_PORT": "tcp://10.0.0.7:3670",
    "ZLAYER_SERVICE_HOST": "10.0.0.7",
    "ZLAYER_SERVICE_PORT": "3670",
    "ZLAYER_SERVICE_PORT_WORKERS": "3670",
    "ZLAYER_PORT_3670_TCP": "tcp://10.0.0.7:3670",
    "ZLAYER_PORT_3670_TCP_ADDR": "10.0.0.7",
    "ZLAYER_PORT_3670_TCP_PORT": "3670",
    "ZLAYER_PORT_3670_TCP_PROTO": "tcp",
    "ZLAYER_PORT_53_UDP": "udp://10.0.0.7:53",
    "ZLAYER_HTTP_PORT": "tcp://10.0.0.8:3669",
    "ZLAYER_HTTP_SERVICE_HOST": "fd00::8",
    "ZLAYER_HTTP_SERVICE_PORT_HTTP": "3669",
    "ZLAYER_HTTP_PORT_3669_TCP": "tcp://[fd00::8]:3669",
}


def test_variables_of_services_are_passed_over() -> None:
    own = {"ZLAYER_NAME": "n"}
    assert load_config(env={**SERVICES, **own}) == load_config(env=own)


def test_line_ends_after_a_value_are_left_out() -> None:
    """As files of variables with CRLF, and secrets that were made with `echo`, have them."""
    given = {
        "ZLAYER_DATA_DIR": "/srv/w\r",
        "ZLAYER_LOG": "debug\n",
        "ZLAYER_HTTP__BIND": " [::1]:9",
    }
    clean = {name: value.strip() for name, value in given.items()}
    assert load_config(env=given) == load_config(env=clean)


@pytest.mark.parametrize(
    ("name", "value", "near"),
    [
        ("ZLAYER_DATA_DIRR", "x", "did you mean ZLAYER_DATA_DIR?"),
        ("ZLAYER_HTTP_PORT", "3669", "unknown variable"),
        ("ZLAYER_PORT", "3669", "unknown variable"),
        ("ZLAYER_PORT_TCP", "tcp://10.0.0.7:3670", "unknown variable"),
        ("ZLAYER_SERVICE", "x", "unknown variable"),
        ("ZLAYER_HTTP_BIND", "127.0.0.1:1", "did you mean ZLAYER_HTTP__BIND?"),
    ],
)
def test_a_misspelt_key_is_refused_still(name: str, value: str, near: str) -> None:
    with pytest.raises(ConfigError, match=name) as caught:
        load_config(env={**SERVICES, name: value})
    assert len(caught.value.problems) == 1
    assert near in caught.value.problems[0]
