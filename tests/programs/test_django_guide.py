"""The guide to Django with PostgreSQL, on `dev` and then on a cluster of its own."""

import os
import re
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
import yaml

from tests.cluster.support.dev import running_dev, zlayerd
from tests.cluster.support.operating import Operator
from tests.ports import free_port
from tests.programs.programs import Postgres
from tests.requirements import require

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can run a replica as postgres"),
]

PAGE = (Path(__file__).parents[2] / "docs/guides/django.md").read_text()
REQUIREMENTS, SETTINGS, FILE, COMMANDS, CHANGES = re.findall(r"```\w+\n(.*?)```", PAGE, re.DOTALL)
(MIDDLEWARE,) = re.findall(r'`("whitenoise[^`]+)`', PAGE)
VIEW = """
from django.contrib.auth.models import Group
from django.http import HttpResponse
urlpatterns.append(path("", lambda request: HttpResponse(Group.objects.count())))
urlpatterns.append(path("add", lambda request: HttpResponse(Group.objects.create(name="a"))))
"""


def start_project(shop: Path) -> None:
    (shop / "requirements.txt").write_text(REQUIREMENTS)
    options = ["--requirements", "requirements.txt", "--fetch", "manage.py", "--fetch", "config"]
    zlayerd("run", *options, "--", "django-admin", "startproject", "config", ".", folder=shop)
    settings = (shop / "config/settings.py").read_text()
    for name in re.findall(r"(?m)^[A-Z_]+", SETTINGS):
        settings = re.sub(rf"(?ms)^{name} = (?:\{{\n.*?^\}}|[^\n]*)\n", "", settings)
    settings = re.sub(r"(SecurityMiddleware.,)", rf"\1 {MIDDLEWARE},", settings)
    (shop / "config/settings.py").write_text(settings + SETTINGS)
    with (shop / "config/urls.py").open("a") as urls:
        urls.write(VIEW)


def run_commands(shop: Path, **variables: str) -> str:
    path = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    options = {"cwd": shop, "env": os.environ | variables | path, "capture_output": True}
    done = subprocess.run(["sh", "-ec", COMMANDS], text=True, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stderr


def get(url: str, **headers: str) -> str:
    return httpx.get(url, headers=headers, trust_env=False, timeout=60).raise_for_status().text


def test_the_project_runs_on_dev_and_on_a_cluster(
    root: Path, public_programs: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    require(by="test-programs-setup", **Postgres.commands, openssl="openssl")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(root / "config"))
    (shop := root / "shop").mkdir()
    file = shop / "zlayer.yaml"
    text = FILE.replace("5432", str(free_port()))
    with running_dev(root / "dev.log"):
        start_project(shop)
        zlayerd("new", folder=shop)
        for written, shown in zip(
            yaml.safe_load_all(file.read_text()), yaml.safe_load_all(FILE), strict=False
        ):
            marked = ("env", "env_from_secret", "needs")
            assert {key: value for key, value in written.items() if key not in marked} == {
                key: value for key, value in shown.items() if key not in marked
            }
        file.write_text(text)
        url = run_commands(shop).split()[-1]
        assert (get(f"{url}add"), get(url)) == ("a", "1")
        assert "body" in get(f"{url}static/admin/css/base.css")
        (shop / "README").touch()
        assert get(url := zlayerd("apply", "--wait", folder=shop).stderr.split()[-1]) == "1"
        urls = (shop / "config/urls.py").read_text()
        (shop / "config/urls.py").write_text(f"{urls}def oops(:")
        zlayerd("apply", "--wait", folder=shop, code=3)
        assert get(url) == "1"
        (shop / "config/urls.py").write_text(urls)

    site, *others = yaml.safe_load_all(text)
    changes = yaml.safe_load(CHANGES)
    site |= changes | {"env": site["env"] | changes["env"]}
    file.write_text(yaml.safe_dump_all([site, *others]))
    with Operator(workers=2) as operator:
        operator.folder.chmod(0o711)
        assert "http://shop.example.com/" in run_commands(shop, **operator.env)
        for name, value in operator.env.items():
            monkeypatch.setenv(name, value)
        endpoints = zlayerd("service", "endpoints", "shop").stdout.split()
        assert [get(f"http://{item}/", Host="shop.example.com") for item in endpoints] == ["0"] * 2
