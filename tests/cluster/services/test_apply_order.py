"""A slow apply never overwrites a change that was submitted after it."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

import zlayer_native as zl
from tests.patience import LONG_PATIENCE, PATIENCE
from zlayer_native.client.apply import applying
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

Connection = zl.blocking.Connection


@pytest.fixture(scope="module")
def cluster() -> Iterator[TemporaryCluster]:
    with TemporaryCluster(servers=3, timeout=LONG_PATIENCE) as running:
        yield running


@pytest.fixture
def api(cluster: TemporaryCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Connection]:
    for name, value in cluster.env.items():
        monkeypatch.setenv(name, value)
    with zl.blocking.connect() as connection:
        yield connection


@pytest.fixture
def meanwhile(monkeypatch: pytest.MonkeyPatch) -> Callable[[Callable[[], object]], None]:
    """Has the next apply of this process wait, at its upload, until a later change is done."""
    upload = applying.upload

    def arrange(later_change: Callable[[], object]) -> None:
        async def slow_upload(*arguments: Any) -> None:
            monkeypatch.setattr(applying, "upload", upload)
            later_change()
            await upload(*arguments)

        monkeypatch.setattr(applying, "upload", slow_upload)

    return arrange


def declared(name: str, tag: str, **keys: Any) -> dict[str, Any]:
    """A service or job that no node runs."""
    return {"name": name, "exec": ["true"], "select": "never=yes", "env": {"TAG": tag}, **keys}


def file_of(folder: Path, name: str, tag: str, **keys: Any) -> str:
    (file := folder / f"{name}-{tag}.json").write_text(json.dumps(declared(name, tag, **keys)))
    return str(file)


def tag_of(api: Connection, service: str) -> str:
    return api.services.get(service).declared.env["TAG"]


@pytest.mark.parametrize(
    ("name", "command", "tag_after"),
    [
        ("applied", "service apply -f {later}", "later"),
        ("confirmed", "apply -f {current}", "current"),
        ("released", "apply -f {later} --app released --wait", "later"),
        ("stopped", "service stop stopped", "current"),
        ("scaled", "service scale scaled=3", "current"),
        ("reverted", "service rollback reverted --to 1", "first"),
        ("removed", "service rm removed --yes", None),
    ],
)
def test_a_service_keeps_the_later_change(
    cluster, api, meanwhile, tmp_path: Path, name: str, command: str, tag_after: str | None
) -> None:
    files = {tag: file_of(tmp_path, name, tag, replicas=0) for tag in ("current", "later")}
    api.services.apply(declared(name, "first", replicas=0))
    api.apply(files["current"])
    meanwhile(lambda: cluster.zlayerd(*command.format(**files).split()))
    with pytest.raises(zl.Superseded, match=f"{name} was submitted after this apply"):
        api.services.apply(declared(name, "slow", replicas=0))
    if tag_after is None:
        assert name not in [service.name for service in api.services.list()]
    else:
        assert tag_of(api, name) == tag_after
    api.services.apply(declared(name, "again", replicas=0))
    assert tag_of(api, name) == "again"


def test_an_apply_that_overwrites_nothing_is_accepted(cluster, api, meanwhile, tmp_path) -> None:
    api.services.apply(declared("web", "first"))
    meanwhile(lambda: cluster.zlayerd("service", "scale", "web=3"))
    assert api.services.apply(declared("web", "slow")).wanted == 3
    meanwhile(lambda: cluster.zlayerd("service", "apply", "-f", file_of(tmp_path, "web", "same")))
    api.services.apply(declared("web", "same"))
    assert tag_of(api, "web") == "same"


def test_a_job_keeps_the_later_apply(cluster, api, meanwhile, tmp_path: Path) -> None:
    later = file_of(tmp_path, "batch", "later", kind="job")
    meanwhile(lambda: cluster.zlayerd("job", "apply", "-f", later))
    with pytest.raises(zl.Superseded):
        api.jobs.apply(declared("batch", "slow", kind="job"))
    assert api.jobs.get("batch").version == 1


@pytest.mark.parametrize(
    ("app", "command"),
    [
        ("shop", "apply -f {other_member} --app shop"),
        ("blog", "app rollback blog"),
        ("wiki", "app rm wiki --yes"),
        ("mail", "service stop mail"),
    ],
)
def test_an_application_keeps_the_later_change(
    cluster, api, meanwhile, tmp_path: Path, app: str, command: str
) -> None:
    for tag in ("first", "current"):
        api.apply(file_of(tmp_path, app, tag, replicas=0), app=app, wait=True, timeout=PATIENCE)
    words = command.format(other_member=file_of(tmp_path, f"{app}-cache", "later")).split()
    meanwhile(lambda: cluster.zlayerd(*words))
    with pytest.raises(zl.Superseded):
        api.apply(file_of(tmp_path, app, "slow", replicas=0), app=app)
    assert "slow" not in [tag_of(api, app) for listed in api.services.list() if listed.name == app]


def put(cluster: TemporaryCluster, server: int, service: dict[str, Any], age: object) -> Any:
    peers = json.loads(cluster.zlayerd("raft", "peers", "-o", "json"))["items"]
    token = Path(cluster.env["ZLAYER_TOKEN_FILE"]).read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Zlayer-Apply-Age-Ms": str(age)}
    url = f"http://{peers[server]['api_addr']}/api/v1/services/{service['name']}"
    return httpx.put(url, json=service, headers=headers, timeout=PATIENCE)


@pytest.mark.parametrize("server", range(3))
def test_the_order_of_submission_decides_through_any_server(cluster, api, server: int) -> None:
    name, other = f"ordered-{server}", (server + 1) % 3
    assert put(cluster, other, declared(name, "newest"), 0).is_success
    refused = put(cluster, server, declared(name, "older"), 600_000)
    assert (refused.status_code, refused.json()["code"]) == (409, "superseded")
    assert tag_of(api, name) == "newest"


def test_an_age_that_is_no_number_is_refused(cluster: TemporaryCluster) -> None:
    refused = put(cluster, 0, declared("unsent", "a"), "-1")
    assert refused.status_code == 400
    assert "zlayer-apply-age-ms: expected a whole number" in refused.json()["detail"]


def test_a_new_leader_keeps_a_change_of_its_predecessor(cluster, api, meanwhile, tmp_path) -> None:
    def apply_and_elect() -> None:
        cluster.zlayerd("service", "apply", "-f", file_of(tmp_path, "elected", "later"))
        cluster.restart(cluster.kill_leader())
        cluster.settle()

    meanwhile(apply_and_elect)
    with pytest.raises(zl.Superseded):
        api.services.apply(declared("elected", "slow"))
    assert tag_of(api, "elected") == "later"
