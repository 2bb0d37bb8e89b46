"""A failure gets the advice for its cause, however that cause shows."""

import pytest

from zlayer_native.model.workload.remedies import remedy_for

SHIPPED = {"artifact": {"name": "shop.tar"}, "env": {"PORT": "${PORT_HTTP}"}}
WAITING = "waiting for the program to listen on 127.0.0.1:20001"
OWN = '  File "/srv/shop/main.py", line 1, in <module>'
IMPORTED = '  File "/env/lib/python3.15/site-packages/orm/base.py", line 9, in <module>'
CALLED = IMPORTED.replace("<module>", "connect")


@pytest.mark.parametrize(
    ("output", "symptom"),
    [
        (["ModuleNotFoundError: No module named 'cgi'"], "Python 3.13 removed the module cgi"),
        (["ModuleNotFoundError: No module named 'distutils'"], "Python 3.12 removed"),
        (["ModuleNotFoundError: No module named 'tomllib'"], "lacks the standard module tomllib"),
        (["ModuleNotFoundError: No module named 'gunicorn.six.moves'"], "version of gunicorn"),
        (["ImportError: cannot import name 'Mapping' from 'collections'"], "collections.Mapping"),
        (["AttributeError: module 'ast' has no attribute 'Str'"], "has no ast.Str"),
        ([OWN, IMPORTED, CALLED, "TypeError: missing 1 argument"], "orm is installed but fails"),
        ([OWN, IMPORTED, "ImportError: a.so: undefined symbol: _PyGen_Send"], "orm is installed"),
        ([OWN, IMPORTED.partition(", in")[0], "SyntaxError: invalid syntax"], "orm is installed"),
    ],
)
def test_an_import_that_fails_for_the_python_says_so(output: list[str], symptom: str) -> None:
    for declared, as_options, key in (
        (SHIPPED, False, "python_version"),
        ({}, True, "python_version"),
        ({"image": "shop"}, False, "image"),
    ):
        remedy = remedy_for("exit code 1", output, declared, as_options=as_options)
        assert (remedy.key, symptom in remedy.text) == (key, True), remedy


@pytest.mark.parametrize(
    ("output", "key"),
    [
        ([OWN, IMPORTED, "ModuleNotFoundError: No module named 'tabulate'"], "requirements"),
        ([OWN, "ModuleNotFoundError: No module named 'werkzeug.contrib'"], "requirements"),
        ([OWN, IMPORTED, "ImportError: libGL.so.1: cannot open shared object file"], None),
        ([OWN, CALLED, "TypeError: missing 1 argument"], None),
        ([IMPORTED.replace("base", "__main__"), CALLED, "ValueError: no such option"], None),
        ([IMPORTED, OWN, "NameError: name 'x' is not defined"], None),
    ],
)
def test_other_errors_are_not_blamed_on_the_python(output: list[str], key: str | None) -> None:
    remedy = remedy_for("exit code 1", output, SHIPPED)
    assert (remedy and remedy.key) == key


@pytest.mark.parametrize(
    ("cause", "output", "key"),
    [
        ("uv: Failed to build `pillow==8.0`", [], "python_version"),
        ("uv: No solution found", ["no wheels with a", "  matching Python ABI"], "python_version"),
        ("uv: No solution found", ["flsk was not found"], "requirements"),
        ("`python_version` asks for Python 3.9, and this node has 3.15.0", [], "python_version"),
        ("not healthy in time", ["   Building pydantic-core==2.1"], "python_version"),
        ("not healthy in time", ["   Building six==1.0", "      Built six==1.0"], None),
    ],
)
def test_an_installation_that_fails_for_the_python_says_so(
    cause: str, output: list[str], key: str | None
) -> None:
    remedy = remedy_for(cause, output, SHIPPED)
    assert (remedy and remedy.key) == key


@pytest.mark.parametrize(
    "line",
    [
        "[2026-01-09 14:00:00 +0000] [7] [INFO] Listening at: http://127.0.0.1:{} (7)",
        "INFO:     Uvicorn running on http://[::]:{} (Press CTRL+C to quit)",
        "Starting development server at http://localhost:{}/",
        "Serving HTTP on 0.0.0.0 port {}",
        "started at 14:00:00, listening on :{}",
    ],
)
def test_a_program_that_announces_another_port_gets_advice_at_once(line: str) -> None:
    assert "port 8080, not 20001" in remedy_for(WAITING, [line.format(8080)], SHIPPED).text
    assert remedy_for(WAITING, [line.format(20001)], SHIPPED) is None


def test_a_silent_program_that_was_given_its_port_gets_advice_in_the_end() -> None:
    assert remedy_for(WAITING, [], SHIPPED) is None
    assert "its own settings" in remedy_for(WAITING, [], SHIPPED, is_final=True).text
