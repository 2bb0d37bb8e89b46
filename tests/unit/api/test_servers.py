"""`/api/v1/raft`, and how fresh a read is."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from tests.unit.api.api import EVENTS, JTI, NODES, RAFT, TOKENS, Api, problem
from tests.unit.core_views import node_view, server_view, token_view
from zlayer_native.api.messages.consistency import HEADER
from zlayer_native.api.operations.backup_scratch import remove_backups
from zlayer_native.errors import MembershipChangeRefused, NoLeader, OutcomeUnknown

NEW = {"id": 4, "raft_addr": "10.0.0.4:3671", "api_addr": "10.0.0.4:3669"}


async def test_peers_are_what_the_leader_sees(api: Api) -> None:
    members = [server_view(1, 100), server_view(2, None)]
    api.core.servers_view = {"items": members, "leader": 2, "is_changing": False, "term": 3}
    assert await api.get(f"{RAFT}/peers") == api.core.servers_view


async def test_the_feature_level_is_shown_and_held(api: Api) -> None:
    levels = {"level": 1, "held": True, "servers": []}
    api.core.status_view["feature_level"] = levels
    assert await api.get(f"{RAFT}/feature-level") == levels
    answer = await api.call("PUT", f"{RAFT}/feature-level", json={"held": True})
    assert (answer.status_code, answer.json()) == (200, levels)
    command = {"type": "hold_feature_level", "held": True}
    assert [each["command"] for each in api.core.proposed] == [command]
    for body in ({}, {"held": "yes"}, {"held": 1}):
        answer = await api.call("PUT", f"{RAFT}/feature-level", json=body)
        assert problem(answer, 400) == "invalid_request"


async def test_without_a_leader_peers_are_what_this_server_knows(api: Api) -> None:
    known = {"items": [server_view(1, None)], "is_changing": False, "term": 3}
    api.core.servers_view = {**known, "leader": 2}
    api.core.refusal = NoLeader("no server leads")
    seen = await api.get(f"{RAFT}/peers")
    assert seen == {**known, "leader": None}


@pytest.mark.parametrize("learner", [True, False])
async def test_a_server_is_added_and_votes_unless_it_shall_not(api: Api, learner: bool) -> None:
    answer = await api.call("POST", f"{RAFT}/peers", json={**NEW, "learner": learner})
    assert answer.status_code == 201
    assert answer.json() == {**NEW, "voter": not learner}
    promoted = [{"promote": {"ids": [4]}}]
    assert api.core.asked == [{"add": NEW}, *([] if learner else promoted)]


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("id", 0),
        ("id", 1000),
        ("id", "4"),
        ("raft_addr", "10.0.0.4"),
        ("raft_addr", "0.0.0.0:3671"),
        ("api_addr", 3669),
        ("learner", "yes"),
        ("voter", True),
    ],
)
async def test_a_bad_server_is_named_and_nothing_asked(api: Api, field: str, value: Any) -> None:
    answer = await api.call("POST", f"{RAFT}/peers", json={**NEW, field: value})
    assert problem(answer, 400) == "invalid_request"
    assert answer.json()["detail"].startswith(f"{field}: ")
    assert api.core.asked == []


async def test_a_server_is_removed(api: Api) -> None:
    answer = await api.call("DELETE", f"{RAFT}/peers/3")
    assert answer.json() == {"id": 3, "removed": True}
    assert api.core.asked == [{"remove": {"id": 3, "actor": "admin"}}]
    assert problem(await api.call("DELETE", f"{RAFT}/peers/x"), 400) == "invalid_request"


@pytest.mark.parametrize(("left", "status"), [([2], 200), ([1, 2], 503)])
async def test_a_removal_without_an_answer_is_checked(
    api: Api, monkeypatch: pytest.MonkeyPatch, left: list[int], status: int
) -> None:
    api.core.servers_view = {"items": [{"id": 1}, {"id": 2}]}

    async def admin_request(request):
        if "remove" in request:
            api.core.servers_view = {"items": [{"id": each} for each in left]}
            raise OutcomeUnknown("the connection was closed")

    monkeypatch.setattr(api.core, "admin_request", admin_request)
    assert (await api.call("DELETE", f"{RAFT}/peers/1")).status_code == status


async def test_leadership_goes_to_the_one_asked_for(api: Api) -> None:
    answer = await api.call("POST", f"{RAFT}/leader", json={"to": 3})
    assert answer.json() == {"leader": 3}
    assert api.core.asked == [{"transfer": {"to": 3}}]


async def test_a_transfer_without_a_target_returns_the_new_leader(api: Api) -> None:
    answer = await api.call("POST", f"{RAFT}/leader", json={})
    assert answer.json() == {"leader": 3}
    assert api.core.asked == [{"transfer": {"to": None}}]
    api.core.refusal = MembershipChangeRefused(
        "there is no other server that votes", code="last_voter"
    )
    assert problem(await api.call("POST", f"{RAFT}/leader", json={}), 409) == "last_voter"


async def test_a_backup_comes_whole_and_leaves_nothing_behind(api: Api) -> None:
    answer = await api.call("GET", f"{RAFT}/snapshot")
    assert answer.status_code == 200
    assert answer.content == api.core.backup
    assert await asyncio.to_thread(lambda: list(api.options.scratch.iterdir())) == []


async def test_a_backup_that_is_given_up_leaves_nothing_behind(
    api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, go_on, saved = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def save(request: dict[str, Any]) -> dict[str, Any]:
        begun.set()
        await go_on.wait()
        await asyncio.to_thread(Path(request["snapshot"]["path"]).write_bytes, b"backup")
        saved.set()
        return {}

    monkeypatch.setattr(api.core, "admin_request", save)
    task = asyncio.create_task(api.call("GET", f"{RAFT}/snapshot"))
    await begun.wait()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    go_on.set()  # The core writes the file when nobody waits for it any more.
    await saved.wait()
    await asyncio.sleep(0)  # The callbacks of the future that is done.
    await asyncio.sleep(0)
    assert await asyncio.to_thread(lambda: list(api.options.scratch.iterdir())) == []


def test_files_left_by_an_earlier_process_are_removed(tmp_path: Path) -> None:
    (tmp_path / "backup-0123").touch()
    (tmp_path / "server.json").touch()
    remove_backups(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["server.json"]


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (MembershipChangeRefused("server 9 is not a member", code="not_member"), 409, "not_member"),
        (OutcomeUnknown("nobody answered"), 503, "outcome_unknown"),
        (NoLeader("no server leads"), 503, "no_leader"),
    ],
)
async def test_a_refusal_maps_to_its_status_and_code(
    api: Api, error: Exception, status: int, code: str
) -> None:
    api.core.refusal = error
    assert problem(await api.call("DELETE", f"{RAFT}/peers/9"), status) == code


READS = [NODES, f"{NODES}/1000", EVENTS, TOKENS, f"{TOKENS}/{JTI}", "/api/v1/status"]


@pytest.mark.parametrize("path", READS)
async def test_a_read_is_as_fresh_as_it_is_asked_to_be(api: Api, path: str) -> None:
    api.core.node_views[1000] = node_view(1000, "w1")
    api.core.token_views[JTI] = token_view(JTI)
    stale = await api.call("GET", path)
    assert (stale.status_code, stale.headers[HEADER]) == (200, "stale")
    assert api.core.asked == []
    fresh = await api.call("GET", path, params={"consistency": "linearizable"})
    assert (fresh.status_code, fresh.headers[HEADER]) == (200, "linearizable")
    assert api.core.asked == [{"barrier": {}}]
    api.core.refusal = NoLeader("no server leads")
    none = await api.call("GET", path, params={"consistency": "linearizable"})
    assert problem(none, 503) == "no_leader"
    wrong = await api.call("GET", path, params={"consistency": "fresh"})
    assert problem(wrong, 400) == "invalid_request"
