"""The key `requirements`, the hash of an environment, and what uv is told and says."""

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.model.services import Service, to_spec
from zlayer_native.model.services.spec import normalized
from zlayer_native.replicas.preparing import index_settings, inexact_requirements
from zlayer_native.replicas.preparing.default_python import Python
from zlayer_native.replicas.preparing.environments import Wanted
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.index_settings import IndexSettings
from zlayer_native.replicas.preparing.pip_options import translate
from zlayer_native.replicas.preparing.recipe import Recipe
from zlayer_native.replicas.preparing.uv_errors import failure_of

ARTIFACT = {"sha256": "a" * 64, "size": 1, "name": "folder.tar"}


@pytest.mark.parametrize(
    ("declared", "spec"),
    [("deps/web.txt", {"file": "deps/web.txt"}), (["a>=1", "b"], {"list": ["a>=1", "b"]})],
)
def test_both_forms_reach_the_core_and_come_back(declared, spec):
    service = Service(name="a", exec=["a"], artifact=ARTIFACT, requirements=declared)
    assert to_spec(service)["requirements"] == spec
    assert normalized(service)["requirements"] == declared


@pytest.mark.parametrize(
    ("declared", "why"),
    [
        ("requirements.txt", "there is none"),
        ("a/../../b.txt", "not inside the artifact"),
        (["--index-url=x"], "is an option"),
        (["a\nb"], "a list such as"),
        (["a"] * 101, "at most 100"),
        ({"a": 1}, "a list such as"),
    ],
)
def test_bad_requirements_are_refused(declared, why):
    with pytest.raises((ConfigError, ValueError), match=why):
        Service(name="a", exec=["a"], requirements=declared)


def wanted(tree, file, sha256="a", *, exact=True):
    spec = {"artifact": {**ARTIFACT, "sha256": sha256}, "requirements": {"file": file}, "env": {}}
    return Wanted(
        {**spec, "exact_requirements": exact}, tree, None, Python("/usr/bin/python3", "3.11")
    )


ALL = {"main.py", "base.txt", "more/pins.txt", "wheels/b.whl"}


@pytest.mark.parametrize("exact", [False, True])
@pytest.mark.parametrize(
    ("file", "text", "counts"),
    [
        ("r.txt", "a==1 \\\n --hash=sha256:0  # -r base.txt\nb @ https://host/b.whl", set()),
        ("r.txt", "-r base.txt\n-r r.txt", {"base.txt", "more/pins.txt"}),
        ("r.txt", "b @ file:wheels/b.whl ; os_name == 'posix'", {"wheels/b.whl"}),
        ("r.txt", "--find-links wheels\nb", {"wheels/b.whl"}),
        ("r.txt", "-e .[web]", ALL),
        ("pyproject.toml", "[project]\ndependencies = ['a']", set()),
        ("pyproject.toml", "[project]\ndynamic = ['dependencies']", ALL),
    ],
)
def test_the_hash_changes_with_the_files_that_the_installation_reads(
    tmp_path, file, text, counts, exact
):
    for name in (*ALL, file):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text({"base.txt": "-c more/pins.txt", file: text}.get(name, ""))
    first = last = wanted(tmp_path, file, exact=exact)
    counted = set()
    for name in (file, *ALL):
        with (tmp_path / name).open("a") as changed:
            changed.write("\n# changed")
        before, last = last, wanted(tmp_path, file, name, exact=exact)
        counted |= {name} if last.key != before.key else set()
        assert name == file or first.key == first.family or last.family == before.family
    # With two layers, uv is asked about each new artifact.
    assert counted == {*(counts if first.key == first.family else ALL), file}


def test_a_version_from_before_the_upgrade_finds_its_environment(tmp_path):
    for name, text in (("pyproject.toml", "[project]"), ("uv.lock", "x = 1"), ("r.txt", "a\r\n")):
        (tmp_path / name).write_bytes(text.encode())
    keys = []
    for file in ("pyproject.toml", "r.txt"):
        spec = {"artifact": ARTIFACT, "requirements": {"file": file}}
        keys.append(inexact_requirements.key_of(spec, Recipe(spec, tmp_path), ["python", "3", 0]))
    # As a44bb0f0 computes them.
    assert keys == ["d3a5877d8c21c2cdfe60a96cd074376b", "40bd1eb70941448acbedc42c47d39873"]


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (None, "no file r.txt in the artifact"),
        (b"a\nr\xe9el\n", "r.txt, line 2: this is not UTF-8"),
        ("# a\nb\n".encode("utf-16-le"), "r.txt, line 1: this is not UTF-8"),
    ],
)
def test_a_file_that_cannot_be_read_is_the_fault_of_the_version(tmp_path, data, why):
    if data is not None:
        (tmp_path / "r.txt").write_bytes(data)
    with pytest.raises(Failure, match=why) as raised:
        wanted(tmp_path, "r.txt")
    assert raised.value.blame == "version"


def test_the_settings_of_pip_hold_unless_uv_has_its_own(tmp_path):
    (tmp_path / "pip.conf").write_text("[global]\nindex-url = https://mirror.test/simple\n")
    environ = {"HOME": str(tmp_path), "PIP_CONFIG_FILE": str(tmp_path / "pip.conf")}

    def variables(more):
        return translate(IndexSettings(environ | more), {}, (), ()).variables

    found = variables({"ZLAYER_TOKEN": "t", "UV_CACHE_DIR": "/elsewhere"})
    assert found["UV_DEFAULT_INDEX"] == "https://mirror.test/simple"
    assert not {"ZLAYER_TOKEN", "UV_CACHE_DIR"} & found.keys()
    (tmp_path / "uv.toml").write_text("index-url = 'https://other.test'")
    assert "UV_DEFAULT_INDEX" not in variables({"UV_CONFIG_FILE": str(tmp_path / "uv.toml")})


def test_the_certificates_of_the_system_and_of_pip_are_trusted(tmp_path, monkeypatch):
    for name in ("system", "company"):
        (tmp_path / name).write_text(name)
    monkeypatch.setattr(index_settings, "_SYSTEM_CAS", [tmp_path / "none", tmp_path / "system"])
    assert IndexSettings({"PIP_CERT": str(tmp_path / "company")}).trusted() == b"system\ncompany"


@pytest.mark.parametrize(
    ("cause", "blame"),
    [
        ("Because there is no version of a==3, it is unsatisfiable.", "version"),
        ("HTTP status server error (503 Service Unavailable)", "node"),
        ("No space left on device (os error 28)", "disk"),
    ],
)
def test_the_words_of_uv_decide_what_is_to_blame(cause, blame):
    failure = failure_of(["Using Python\n", "error: Failed\n", f"  cause: {cause}\n"], "version")
    assert (str(failure), failure.blame) == (f"uv: Failed cause: {cause}", blame)
