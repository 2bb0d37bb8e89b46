"""Middlewares of routes, and the file that `zlayerd ingress print` writes."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

from zlayer_native import ConfigError
from zlayer_native.model.services import Service
from zlayer_native.model.services.advice import advise
from zlayer_native.model.services.ingress import Ingress
from zlayer_native.model.services.ingress_middlewares import read_middlewares
from zlayer_native.model.services.spec import normalized


def routed(middlewares: Any) -> Service:
    route = {"host": "shop.test", "middlewares": middlewares}
    return Service(name="web", exec=["serve"], ports={"http": "auto"}, route=route)


def ingress(**keys: Any) -> Service:
    chosen = Ingress(
        "ingress",
        "true",
        None,
        80,
        443,
        "token",
        ["http://a"],
        "",
        [("c", "k")],
        None,
        None,
        **keys,
    )
    return Service(**chosen.declaration())


@pytest.mark.parametrize("name", ["", "a@", "@file", "a@b@c", "a,b", "a@internal", "a@Internal", 7])
def test_a_middleware_must_be_a_name_of_the_operators(name: Any) -> None:
    with pytest.raises(ConfigError, match=r"route\.middlewares.*operator"):
        routed([name])


def test_new_keys_are_left_out_unless_they_are_set() -> None:
    assert normalized(routed("staff"))["route"]["middlewares"] == ["staff"]
    assert "middlewares" not in normalized(routed([]))["route"]
    assert normalized(ingress())["certificates"] == {"1.crt": "1.key"}
    with pytest.raises(ConfigError, match=r"there is no file a\.key"):
        Service(
            name="a", exec=["a"], files={"a.crt": {"text": ""}}, certificates={"a.crt": "a.key"}
        )


def test_the_ingress_does_not_start_beside_a_file_that_would_override_it(tmp_path: Path) -> None:
    service = ingress(trusted=["10.0.0.0/8"], middlewares={"a": {"b": {"c": {"secret": "users"}}}})
    assert (advise(service), service.files["users.secret"]) == ([], {"secret": "users"})
    words = [word.replace("/etc/traefik", str(tmp_path)) for word in service.exec or ()]
    assert subprocess.run(words, check=False).returncode == 0
    (tmp_path / "traefik.yml").touch()
    done = subprocess.run(words, check=False, capture_output=True, text=True)
    assert (done.returncode, f"{tmp_path}/traefik.yml" in done.stderr) == (78, True)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "expected middlewares by name"),
        ("a: {b: hunter2\nc: [", "not valid YAML"),
        ("a b: {retry: {}}", "not a name"),
        ("cluster: {retry: {}}", "choose another"),
        ("a: {retry: {}, compress: {}}", "expected one type"),
        ("a: &x {retry: [*x]}", "aliases"),
        ("a: {basicAuth: {users: ['ada:{{hunter2}}']}}", "a: Traefik would run .* as a template"),
    ],
)
def test_a_bad_file_of_middlewares_is_refused(tmp_path: Path, text: str, said: str) -> None:
    (path := tmp_path / "m.yaml").write_text(text)
    with pytest.raises(ConfigError, match=said) as error:
        read_middlewares(path)
    assert "hunter2" not in str(error.value)


def test_traefiks_own_form_is_read_too(tmp_path: Path) -> None:
    (path := tmp_path / "m.yaml").write_text("http: {middlewares: {a: {compress: {}}}}")
    assert read_middlewares(path) == {"a": {"compress": {}}}
