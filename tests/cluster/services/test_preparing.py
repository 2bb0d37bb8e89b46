"""What a worker does before a replica starts, as the cluster's user sees it."""

import json
import os
import subprocess
import sys

import httpx
import psutil
import pytest

from tests import package_index, packages
from tests.cluster.secrets.using import put
from tests.folders import matching
from tests.harness import NO_CAS, cluster, eventually
from tests.ports import free_port
from zlayer_native.replicas.preparing.index_settings import IndexSettings
from zlayer_native.replicas.preparing.pip_options import translate

pytestmark = pytest.mark.cluster

PROGRAM = """
import os, time, greeter
with open(os.environ["REPLICA_DIR"] + "/runs", "a") as runs:
    print(greeter.VERSION, file=runs)
time.sleep(1000)
"""


@pytest.fixture
def site(monkeypatch):
    with packages.site() as server:
        monkeypatch.setenv("UV_FIND_LINKS", f"{server.url}/")
        monkeypatch.setenv("UV_DEFAULT_INDEX", f"{server.url}/simple")
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        yield server


def publish(site, folder, version):
    wheel = packages.wheel(folder, "greeter", version)
    site.files[wheel.name] = wheel.read_bytes()
    return wheel.name


def declare(running, **keys):
    service = {"exec": ["python", "main.py"], "update": {"healthy_for": "0s"}, **keys}
    running.client.put("/api/v1/services/app", json=service).raise_for_status()


def until(running, is_so):
    def check():
        found = running.get("/api/v1/services/app")
        return is_so(found) and found

    return eventually(check, within=60, what=lambda: str(running.get("/api/v1/services/app")))


def states(service):
    return [(one["version"], one["state"]) for one in service["replicas"]]


def logs(running):
    return "".join(one["text"] for one in running.get("/api/v1/services/app/logs")["items"])


def test_a_replica_that_has_to_stop_first_runs_until_its_successor_is_prepared(tmp_path, site):
    publish(site, tmp_path, "1.0")
    site.stalled.add(publish(site, tmp_path, "2.0"))
    artifact = site.artifact("app.tar", packages.tar(("main.py", PROGRAM)))
    keys = {"artifact": artifact, "ports": {"fixed": free_port()}}
    with cluster(tmp_path) as running:
        running.start_worker("a", running.token())
        declare(running, requirements=["greeter==1.0"], **keys)
        first = until(running, lambda found: found["phase"] == "done")["replicas"][0]["fence"]
        assert "greeter==1.0" in logs(running)
        (runs,) = eventually(lambda: matching(tmp_path, "a/**/app.0/runs"), within=60, what="a run")

        declare(running, requirements=["greeter==3.0"], **keys)
        found = until(running, lambda found: found["phase"] == "rolled_back")
        assert "no version of greeter==3.0" in found["message"]
        assert [one["fence"] for one in found["replicas"]] == [first]
        assert "No solution found" in logs(running)

        declare(running, requirements=["greeter==2.0"], **keys)
        assert site.has_stalled.wait(60)
        found = until(running, lambda found: "installing" in found["replicas"][0]["detail"])
        assert states(found) == [(1, "healthy")]
        assert "to prepare the new version of app.0" in found["message"]
        site.release()
        until(running, lambda found: states(found) == [(3, "healthy")])
        eventually(lambda: runs.read_text() == "1.0\n2.0\n", within=60, what="the second run")
        assert [name for name, _ in site.asked].count("app.tar") == 1


def test_a_successor_is_installed_with_its_own_secret_and_a_warning_is_shown(tmp_path, monkeypatch):
    app = tmp_path / "app"
    with package_index.indexes(tmp_path / "www") as index:
        index.add("private", "inhouse", "1")
        monkeypatch.setenv("UV_DEFAULT_INDEX", f"{index.url}/main")
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        corp = f"[[tool.uv.index]]\nname = 'corp'\nurl = '{index.url}/private'"
        (app / "src").mkdir(parents=True)
        for name, text in package_index.project("inhouse", more=corp).items():
            (app / name).write_text(text)
        (app / "fails").write_text("no tag is found")
        keys = {"exec": ["sleep", "1000"], "ports": {"fixed": free_port()}}
        private = {"env": {"UV_INDEX_CORP_USERNAME": "ci"}, "requirements": "pyproject.toml"}
        private |= {"env_from_secret": {"UV_INDEX_CORP_PASSWORD": "index"}, "artifact": "./app"}
        file = tmp_path / "app.json"
        file.write_text(
            json.dumps({"name": "app", "update": {"healthy_for": "0s"}, **keys, **private})
        )
        with cluster(tmp_path) as running:
            running.start_worker("a", running.token())
            declare(running, **keys)
            until(running, lambda found: found["phase"] == "done")
            put(running.client, "index", b"wrong-word")
            running.cli("service", "apply", "-f", str(file))
            found = until(running, lambda found: "401" in found["replicas"][0]["detail"])
            assert states(found) == [(1, "healthy")]
            put(running.client, "index", package_index.PASSWORD.encode())
            found = until(running, lambda found: states(found) == [(2, "healthy")])
            assert "warning: the project fails to build" in found["replicas"][0]["detail"]
            text = logs(running)
            assert ("no tag is found" in text, "-word" in text) == (True, False)


@pytest.mark.slow
def test_a_worker_that_is_killed_at_each_step_never_uses_a_half_made_folder(tmp_path, site):
    count = 20_000
    check = f"import os; assert len(os.listdir('data')) == {count}\n"
    files = [(f"data/{number}", "x") for number in range(count)]
    artifact = site.artifact("app.tar", packages.tar(("main.py", check + PROGRAM), *files))
    wheel = publish(site, tmp_path, "1.0")

    def kill_and_restart(worker):
        helpers = [
            one
            for helper in psutil.Process(worker.pid).children()
            if "helper_main" in " ".join(helper.cmdline())
            for one in (helper, *helper.children(recursive=True))
        ]
        worker.kill()
        assert helpers
        eventually(lambda: not any(map(is_alive, helpers)), within=60, what="the helpers' end")
        assert not matching(tmp_path, "a/**/app.0/runs")
        site.release()
        site.stalled.add(wheel)

    def is_alive(process):
        try:
            return process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return False

    with cluster(tmp_path) as running:
        site.stalled.add("app.tar")
        worker = running.start_worker("a", running.token())
        # Preparing takes longer than this, and does not count.
        update = {"healthy_for": "0s", "healthy_within": "3s"}
        declare(running, artifact=artifact, requirements=["greeter"], update=update)
        until(running, lambda found: any("MiB" in one["detail"] for one in found["replicas"]))
        assert "fetching" in running.cli("service", "ps", "app")
        (cache,) = matching(tmp_path, "a/**/work/cache")
        kill_and_restart(worker)

        worker = running.start_worker("a", None)
        eventually(lambda: matching(cache, "entries/*/data/0"), within=60, what="the first file")
        kill_and_restart(worker)
        assert not [*cache.glob("entries/*.json")], "it was killed before the last file"
        assert site.asked[1][1] > 0, "the download was resumed"

        worker = running.start_worker("a", None)
        assert site.has_stalled.wait(120)
        until(running, lambda found: states(found) == [(1, "installing")])
        kill_and_restart(worker)

        site.release()
        running.start_worker("a", None)
        (runs,) = eventually(lambda: [*cache.parent.glob("app.0/runs")], within=120, what="a run")
        found = until(running, lambda found: found["phase"] == "done")
        assert (found["replicas"][0]["restarts"], found["former"]) == (0, [])
        eventually(lambda: runs.read_text() == "1.0\n", within=60, what="one run")
        eventually(
            lambda: len([*cache.glob("entries/*")]) == 4 and not [*cache.glob("trash/*")],
            within=120,
            what="two entries with their records, and nothing else",
        )


@pytest.mark.slow
def test_fastapi_is_installed_from_the_package_index_once(tmp_path):
    app = tmp_path / "app"
    app.mkdir()
    (app / "requirements.txt").write_text("fastapi\nuvicorn\n")
    service = {
        "name": "app",
        "replicas": 2,
        "artifact": "./app",
        "requirements": "requirements.txt",
        "exec": ["uvicorn", "main:app", "--port", "${PORT_HTTP}"],
        "ports": {"http": "auto"},
        "health": {"http": "/"},
        "update": {"healthy_for": "0s"},
    }
    (tmp_path / "app.json").write_text(json.dumps(service))
    with cluster(tmp_path) as running:
        running.start_worker("a", running.token())
        for word in ("first", "second"):
            main = f"import fastapi\napp = fastapi.FastAPI()\napp.get('/')(lambda: {word!r})\n"
            (app / "main.py").write_text(main)
            done = running.cli_result("service", "apply", "-f", f"{app}.json", "--wait")
            assert done.returncode == 0, done.stderr
            assert ("installing" in done.stderr) == (word == "first"), done.stderr
            ports = [one["ports"]["http"] for one in until(running, bool)["replicas"]]
            answers = [httpx.get(f"http://127.0.0.1:{port}/", verify=NO_CAS) for port in ports]
            assert [answer.json() for answer in answers] == [word, word]


@pytest.mark.slow
def test_poetry_from_the_package_index_reads_its_lock_file(tmp_path):
    project = "[tool.poetry]\npackage-mode = false\n[tool.poetry.dependencies]\npython = '^3.11'\n"
    with package_index.indexes(tmp_path / "www") as index, cluster(tmp_path) as running:
        index.add("own", "inhouse", "1.0")
        project += "inhouse = {version = '^1', source = 'own'}\n[[tool.poetry.source]]\n"
        project += f"name = 'own'\nurl = '{index.url}/own'\npriority = 'explicit'\n"
        file = tmp_path / "app/pyproject.toml"
        file.parent.mkdir()
        file.write_text(project)
        uv = [sys.executable, "-m", "uv", "tool", "run", f"--cache-dir={tmp_path}/uv"]
        own = {"POETRY_VIRTUALENVS_CREATE": "false", "POETRY_CACHE_DIR": f"{tmp_path}/poetry"}
        settings, cas = IndexSettings(os.environ), tmp_path / "trusted.pem"
        cas.write_bytes(settings.trusted())
        own |= translate(settings, {}, (), ()).variables | {"SSL_CERT_FILE": str(cas)}
        subprocess.run([*uv, "poetry", "lock"], cwd=file.parent, env=os.environ | own, check=True)
        index.add("own", "inhouse", "1.1")
        running.start_worker("a", running.token())
        run = ("run", f"--artifact={file.parent}", "--requirements=pyproject.toml", "inhouse")
        assert running.cli(*run).strip() == "inhouse 1.0"
        file.write_text(project.replace("^1'", "^1.1'"))
        assert "poetry.lock" in running.cli_result(*run).stderr
