"""The files of an application: `vars`, `env_file`, `each`, what is skipped, and the order."""

import contextlib
import os
import shlex
import threading
from pathlib import Path

import pytest

from zlayer_native import ConfigError, Job, read_jobs, read_services
from zlayer_native.model.applications.diff import difference
from zlayer_native.model.applications.order import Cycle, in_order
from zlayer_native.model.applications.sources import Sources
from zlayer_native.model.documents import file_vars
from zlayer_native.model.readers.text_files import read_text
from zlayer_native.model.services import Service
from zlayer_native.model.workload import inputs
from zlayer_native.replicas.lanes import filled_command

WEB = "name: web\nexec: [serve]\n"
SAVED = [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def web(keys: str, *var_files: str, **given: object) -> Service:
    Path("app.yaml").write_text(WEB + keys)
    sources = Sources(["."], given, var_files)
    if sources.problems:
        raise sources.error(sources.problems)
    return Service(**sources.documents[0].data)


@pytest.mark.parametrize("value", ["", "null", "007", "a: [b", "x\nuser: root", "${var.v}", "\\1"])
def test_a_value_stays_text(value: str):
    found = web("vars: {v: x}\nenv:\n  A: ${var.v}\n  B: $${var.v}", v=value)
    assert (found.env, found.user) == ({"A": value, "B": "${var.v}"}, None)


def test_an_option_wins_over_a_file_and_that_over_the_default():
    Path("staging.yaml").write_text("a: 2002\nb: 2002")
    keys = "vars: {a: 1, b: 1, c: 1001}\nports: {a: '${var.a}', b: '${var.b}', c: '${var.c}'}"
    assert web(keys, "staging.yaml", a=3003).ports == {"a": 3003, "b": 2002, "c": 1001}


def test_a_reference_needs_vars_unless_it_is_escaped():
    with pytest.raises(ConfigError, match="has no `vars`"):
        web("env: {A: '${var.a}'}")
    assert web("env: {A: '$${var.a}'}").env == {"A": "${var.a}"}


@pytest.mark.parametrize(
    ("keys", "given", "told"),
    [
        ("vars: {host: a}\nuser: ${var.hosts}", {}, "app.yaml:4: user: unknown variable 'hosts'"),
        ("vars: {host: a}", {"hosts": "b"}, "no document declares this variable, did you mean"),
        ("vars: {host: a}", {"host": "b"}, "no document uses ${var.host}"),
        ("vars: {host: }", {}, "app.yaml:3: vars.host: has no value"),
        ("vars: {host: [a]}", {}, "vars.host: got a list"),
        ("vars: [a]", {}, "vars: got a list"),
        ("vars: {a: b}\nenv: {'${var.a}': c}", {}, "a key can't have variables"),
        ("vars: {a: b}\nuser: " + "${var.a}" * 20, {"a": "x" * 10**6}, "more than 16 MiB"),
        ("env_file: gone.env", {}, "app.yaml:3: env_file: gone.env: No such file"),
        ("env_file: /dev/zero", {}, "larger than 1 MiB"),
        ("env_file: {a: b}", {}, "env_file: got a map"),
    ],
)
def test_a_problem_is_named_with_its_place(keys: str, given: dict[str, str], told: str):
    with pytest.raises(ConfigError) as error:
        web(keys, **given)
    assert told in str(error.value)


def test_a_limit_below_a_mebibyte_is_named_exactly():
    with pytest.raises(ValueError, match="is larger than 16,384 bytes"):
        read_text(Path("/dev/zero"), 16 << 10)


@pytest.mark.parametrize(("encoding", "newline"), SAVED)
def test_an_env_file_as_people_write_it(encoding: str, newline: str):
    text = "export A=é # why\n\n# B=0\nB = \"x\n# y\"\nC='${A}'\nD=${A}:${PATH}\nE=\nOWN=0\nKEY=0"
    Path("a.env").write_text(text, encoding, newline=newline)
    found = web("env_file: a.env\nenv: {OWN: 1}\nenv_from_secret: {KEY: key}")
    assert found.env == {
        "A": "é",
        "B": "x\n# y",
        "C": "${A}",
        "D": "é:${PATH}",
        "E": "",
        "OWN": "1",
    }
    assert read_services("app.yaml") == [found]


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("${A:-x}", "a"),
        ("${EMPTY:-x}", "x"),
        ("${HOME:-/a b}/${LATER:-}", "/a b/"),
        ('"${GONE:-${A}:${PORT_HTTP}}"', "a:${PORT_HTTP}"),
        ("${LITERAL:-x}", "${A}"),
        ("'${A:-x}'", "${A:-x}"),
        ("$${A:-x}", "${A:-x}"),
    ],
)
def test_a_default_in_an_env_file(written: str, meant: str):
    Path("a.env").write_text(f"A=a\nEMPTY=\nLITERAL='${{A}}'\nB={written}\nLATER=1")
    assert web("env_file: a.env").env["B"] == meant


@pytest.mark.parametrize(
    "line", ["B='hunter2", "B hunter2", "hunter2", "B=" + "${A}" * 5000], ids=len
)
def test_a_bad_line_of_an_env_file_is_named_but_not_shown(line: str):
    Path("a.env").write_text(f"A=hunter2\n\n{line}\n")
    with pytest.raises(ConfigError, match=r"a\.env:3") as error:
        web("env_file: a.env")
    assert "hunter2" not in str(error.value)


def each() -> object:
    Path("job.yaml").write_text("name: a\nkind: job\nexec: [a]\neach: in.txt")
    return read_jobs("job.yaml")[0].each


@pytest.mark.parametrize(("encoding", "newline"), SAVED)
def test_inputs_are_the_same_however_they_are_saved(encoding: str, newline: str):
    Path("in.txt").write_text(" a b \n\n \t\n# é\u2028$(c)\n", encoding, newline=newline)
    assert each() == (" a b ", "# é\u2028$(c)")


@pytest.mark.parametrize(
    ("content", "times", "told"),
    [
        (b"\n", 3, "in.txt is empty"),
        (b"a\n\xe9", 1, "in.txt:2 is not UTF-8"),
        (b"a\0", 1, "in.txt:1 has a NUL byte"),
        (b"a", inputs.LINE_BYTES_MAX + 1, "in.txt:1 is longer than 32 KiB"),
        (b"a\n", inputs.INPUTS_MAX + 1, "in.txt exceeds 1000000 lines"),
    ],
)
def test_bad_inputs_are_refused(content: bytes, times: int, told: str):
    Path("in.txt").write_bytes(content * times)
    with pytest.raises(ConfigError, match=f"job.yaml:4: each: {told}"):
        each()


@pytest.mark.parametrize("keys", [{"each": []}, {"each": ["a\nb"]}, {"each": ["a"], "count": 2}])
def test_a_bad_list_of_inputs_is_refused(keys: dict):
    with pytest.raises(ConfigError, match="each"):
        Job(name="a", exec=["a"], **keys)


@pytest.mark.parametrize(
    ("command", "is_argument"),
    [
        ("gzip -c", True),
        ("python3 train.py -c", True),
        ("sh -c 'echo $1' sh", True),
        ("sh -c", False),
        ("nice /bin/bash -euo pipefail -c --", False),
        ("python3.12 -W error -uc", False),
    ],
)
def test_an_input_never_becomes_code(command: str, is_argument: bool):
    words = filled_command([*shlex.split(command), "${FILE}${B}"], {"FILE": "\0input\0", "B": "b"})
    assert words[-1] == ("\0input\0b" if is_argument else "${FILE}b")


def test_other_files_of_a_folder_are_skipped_but_no_broken_declaration():
    others = {"compose.yaml": "name: a\nservices: {}", "package.json": '{"name": "a"}'}
    others |= {"staging.yaml": "replicas: 1", "tsconfig.json": "{// no JSON\n}"}
    for name, text in (others | {"app.yaml": WEB, "broken.yaml": "name: a\nexec: [b"}).items():
        Path(name).write_text(text)
    sources = Sources(["."], {}, [])
    assert sources.skipped == [*others]
    assert "broken.yaml:" in str(sources.error(sources.problems))


@pytest.mark.parametrize(
    "text",
    [
        "name: b\ncommand: [a]",
        "name: b\nexce: [a]",
        "namr: b\nimage: a",
        "name: b\nexex: [a]",
        "name: b\nimagr: a",
        "name: b\nexe: a",
    ],
)
def test_a_mistyped_declaration_is_not_skipped(text):
    Path("app.yaml").write_text(WEB)
    Path("b.yaml").write_text(text)
    sources = Sources(["."], {}, [])
    assert (sources.skipped, len(sources.documents)) == ([], 2)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("b.json", "{'name': 'b', 'exec': ['a']}"),
        ("b.json", "{\n    'name': 'b [',\n    'image': 'a'\n}"),
        ("b.json", '{"name": "b", "image": "a",}'),
        ("b.json", '[{"name": "b", "exec": ["a"]}]'),
        ("b.yaml", "# A comment.\n\t\t\t\tname: b\n\t\t\t\timage: a"),
        ("b.yaml", "    name: b\n    image: a\n    env:\n\tA: b"),
        ("b.yaml", "'name': b\n\t'image': a"),
    ],
)
def test_a_declaration_that_cannot_be_parsed_is_not_skipped(file: str, text: str):
    Path("app.yaml").write_text(WEB)
    Path(file).write_text(text)
    sources = Sources(["."], {}, [])
    assert (sources.skipped, bool(sources.problems)) == ([], True)


@pytest.mark.parametrize("times", [1, 10_000, 40_000], ids=["small", "many values", "large"])
@pytest.mark.parametrize(
    ("file", "start", "record", "end"),
    [
        ("data.json", "[", '{"name": "Mug", "image": "a.png"},', "{}]"),
        ("data.json", '{"items": [', '{"name": "Mug", "image": "a.png"},', "{}]}"),
        ("data.yaml", "", "- name: Mug\n  image: mug.png\n", ""),
        ("data.yaml", "items:\n", "- name: Mug\n  image: mug.png\n", ""),
    ],
)
def test_a_file_of_data_is_skipped(file: str, start: str, record: str, end: str, times: int):
    Path("app.yaml").write_text(WEB)
    Path(file).write_text(start + record * times + end)
    sources = Sources(["."], {}, [])
    assert (sources.skipped, sources.problems) == ([file], [])


def test_a_pipe_in_a_folder_is_not_read():
    Path("app.yaml").write_text(WEB)
    os.mkfifo("x.yaml")
    assert Sources(["."], {}, []).skipped == ["x.yaml"]
    with pytest.raises(ConfigError, match=r"x\.yaml: is no regular file"):
        read_services(".")


def test_too_many_inputs_are_refused_before_their_end():
    os.mkfifo("in.txt")
    written = []

    def write() -> None:
        with contextlib.suppress(BrokenPipeError), Path("in.txt").open("wb", buffering=0) as pipe:
            written.extend(pipe.write(b"a\n" * (1 << 19)) for _ in range(60))

    (writer := threading.Thread(target=write)).start()
    with pytest.raises(ConfigError, match="exceeds 1000000 lines"):
        each()
    writer.join()
    assert sum(written) < 4 << 20


def test_only_the_first_unknown_names_are_compared_with_all_known_ones():
    ends = file_vars.suggestions([f"sevrice{n}" for n in range(1000)], ["service1"])
    assert (len(ends), ends["sevrice1"]) == (1000, ", did you mean service1?")
    assert sum(map(bool, ends.values())) == 10


def test_a_compose_file_alone_gets_a_hint():
    Path("compose.yaml").write_text("services: {}")
    with pytest.raises(ConfigError, match="Compose files are not read"):
        Sources(["."], {}, [])


def test_the_diff_ignores_the_order_of_keys():
    old = {"volumes": {"h": {"at": "/h", "gone": 1, "host": "/a"}}}
    lines = difference(old, {"volumes": {"h": {"host": "/a", "at": "/h"}}}, ("old", "new"))
    assert [line for line in lines[3:] if line[0] != " "] == ["-    gone: 1"]


def test_needs_go_first_and_the_rest_stays_in_order():
    assert in_order({"a": ["c", "outside"], "b": [], "c": ["d"], "d": []}) == [*"dcab"]
    assert in_order({str(n): [str(n + 1)] for n in range(5000)})[0] == "4999"
    with pytest.raises(Cycle, match=": b needs c needs b;"):
        in_order({"a": ["b"], "b": ["c"], "c": ["b"]})
