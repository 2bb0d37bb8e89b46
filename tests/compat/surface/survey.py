"""Collects the whole public surface of a build, with one real server and three workers."""

from __future__ import annotations

import contextlib
import json
import re
import tarfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from tests.builds import Build
from tests.compat.surface import documents, rpcs, tour
from tests.compat.surface.facts import Facts, shape
from tests.harness import Cluster, eventually
from tests.patience import LONG_PATIENCE
from tests.ports import free_ports_for_replicas


def survey(
    build: Build, protos: Path, folder: Path, modules: Iterable[str], recorded: Iterable[str] = ()
) -> set[str]:
    """Returns the facts about a build.

    Args:
        protos: the build's `proto/`.
        folder: an empty folder for the cluster.
        modules: the Python modules to list.
        recorded: facts of releases, whose aliases are looked for; none to record a release.
    """
    recorded = list(recorded)
    with build.inside() as inside, contextlib.closing(Cluster(folder)) as cluster:
        visit = _Visit(cluster, inside)
        visit.start(build)
        facts = inside("names", list(modules), recorded)
        methods = rpcs.declared(protos)
        facts += rpcs.messages(methods)
        paths = {*map(rpcs.path_of, methods), *(f.split()[2] for f in recorded if f[:4] == "rpc ")}
        address, identity = f"127.0.0.1:{cluster.worker_port}", folder / "c/worker/identity"
        facts += rpcs.served(paths, address, cluster.status()["cluster_id"], identity)
        for step in tour.STEPS:
            if step == tour.REQUEUE:
                visit.wait_for_running_task(tour.LONG_JOB["name"])
            facts += visit.request(step) if step[0].isupper() else visit.command(step)
        facts += documents.metrics(cluster.client.get("/metrics").text)
        if (described := cluster.client.get("/api/v1/openapi.json")).is_success:
            facts += documents.routes(described.json())
    return {" ".join(fact.split()) for fact in facts}


class _Visit:
    """A cluster of the surveyed build, and the values that steps of the tour refer to."""

    def __init__(self, cluster: Cluster, inside: Callable[..., Any]) -> None:
        self._cluster = cluster
        self._inside = inside
        self._values = {
            "folder": cluster.root,
            "config": cluster.root / "server.json",
            "service": cluster.root / "web.json",
            "job": cluster.root / "shards.json",
            "database": cluster.root / "db.json",
            "long-job": cluster.root / "long.json",
            "networked": cluster.root / "shop.json",
            "archive": cluster.root / "db.tar",
            "token-file": cluster.root / "join.token",
            "url": cluster.url,
        }

    def start(self, build: Build) -> None:
        """Starts the server, and enrols workers: `a` and `b` run, `c` has left."""
        cluster, values = self._cluster, self._values
        cluster.start_server(build.zlayerd, level=0)
        wish = {"uses": 3, "labels": {"site": "x"}, "labels_allowed": ["gpu"]}

        def token() -> Any:
            answer = cluster.client.post("/api/v1/cluster/tokens", json=wish)
            return answer.is_success and answer.json()

        made = eventually(token, within=LONG_PATIENCE, what="a join token")
        values["used"] = made["jti"]
        values["token-file"].write_text(made["token"])
        values["service"].write_text(json.dumps(tour.SERVICE))
        values["job"].write_text(json.dumps(tour.JOB))
        values["database"].write_text(json.dumps(tour.DATABASE))
        values["long-job"].write_text(json.dumps(tour.LONG_JOB))
        values["networked"].write_text(json.dumps(tour.NETWORKED))
        with tarfile.open(values["archive"], "w") as archive:
            archive.add(values["database"], "rows")
        runs_web = ["--label", "gpu=a100"]
        if cluster.client.get("/api/v1/services").is_success:
            runs_web += ["--set", f"services.ports={free_ports_for_replicas()}"]
        # One after another: the first page of nodes has to be the same each time.
        for name, args in (("a", runs_web), ("b", []), ("c", [])):
            worker = cluster.start_worker(name, values["token-file"], args, build.zlayerd)
            eventually(
                lambda name=name: cluster.nodes().get(name, {}).get("connected"),
                within=LONG_PATIENCE,
                what=worker.text,
            )
        worker.terminate()
        cluster.wait_states({"c": "Left"}, within=LONG_PATIENCE)
        values |= {name: node["id"] for name, node in cluster.nodes().items()}

    def wait_for_running_task(self, job: str) -> None:
        """Waits until a job has a running task, unless the build has no jobs."""

        def is_running() -> bool:
            response = self._cluster.client.get(f"/api/v1/jobs/{job}")
            return not response.is_success or response.json()["run"]["running"] > 0

        eventually(is_running, within=LONG_PATIENCE, what=f"a task of {job} runs")

    def command(self, step: str) -> Facts:
        env = {
            "ZLAYER_ADDR": self._cluster.url,
            "ZLAYER_TOKEN_FILE": str(self._cluster.data / "admin.token"),
            "XDG_CONFIG_HOME": str(self._cluster.root / "config"),
            # `debug bundle` was recorded without a data folder, and this machine may have one.
            "ZLAYER_DATA_DIR": str(self._cluster.root / "missing"),
        }
        code, out, err = self._inside("zlayerd", [*self._words(step), "-o", "json"], env)
        if code != 0:  # The build does not offer it.
            print(f"`zlayerd {step}` exits with {code}: {err.strip().splitlines()[-1:]}")
            return
        yield (thing := f"json `{step}`")
        for document in _documents(out):
            yield from self._answer(thing, document)
            if step == "config reference":
                yield from documents.settings(document)

    def request(self, step: str) -> Facts:
        method, path, *body = self._words(step)
        headers = {"Content-Type": "application/json"} if body else {}
        answer = self._cluster.client.request(method, path, content="".join(body), headers=headers)
        yield (thing := f"http `{step}`")
        yield f"{thing} :: answers {answer.status_code}"
        if "json" in answer.headers.get("Content-Type", ""):
            yield from self._answer(thing, answer.json())
        else:
            (self._cluster.root / "download").write_bytes(answer.content)

    def _words(self, step: str) -> list[str]:
        return [re.sub("<(.*?)>", lambda m: str(self._values[m[1]]), w) for w in step.split()]

    def _answer(self, thing: str, document: Any) -> Facts:
        if isinstance(document, dict):
            self._values |= {key: document[key] for key in ("jti", "token") if key in document}
        return shape(f"{thing} ", document)


def _documents(text: str) -> Iterable[Any]:
    """Yields the JSON documents that follow each other in a text."""
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]
