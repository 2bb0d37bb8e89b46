"""Interpreters beside the main one of a process, as mod_wsgi makes them."""

from tests.boundary.scripts import run_script

IMPORT_TWICE = """
import zlayer_native
zlayer_native.Worker
code = "import zlayer_native; zlayer_native.Worker"
try:
    import _interpreters
    failed = _interpreters.exec(_interpreters.create("legacy"), code)
    print(failed.formatted if failed else "works")
except ImportError:
    import _xxsubinterpreters
    try:
        _xxsubinterpreters.run_string(_xxsubinterpreters.create(isolated=False), code)
        print("works")
    except _xxsubinterpreters.RunFailedError as error:
        print(error)
"""


def test_a_subinterpreter_import_fails_with_a_hint():
    ended = run_script(IMPORT_TWICE)
    assert ended.code == 0, ended.errors
    assert "ImportError" in ended.output
    assert "WSGIApplicationGroup %{GLOBAL}" in ended.output
