"""Options and documents of release 2d6d296, and commands at its servers."""

from __future__ import annotations

import json

import pytest

from tests.unit.cli.scripted import answer, said, scripted
from tests.unit.core_views import event_view, node_view, server_view, token_view

JTI = "ab" * 16


def test_nodes_are_listed_by_label_and_help_does_not_say_so(zlayerd, cluster):
    cluster.state.add_node(1000, "a", labels={"gpu": "a100", "zone": "eu"})
    cluster.state.add_node(1001, "b", labels={"gpu": "a100"})
    cluster.state.add_node(1002, "c")
    listing = ("node", "ls", "-o", "name", "--label", "gpu=a100")
    assert zlayerd(*listing).out.split() == ["1000", "1001"]
    assert zlayerd(*listing, "--label", "zone=eu").out.split() == ["1000"]
    assert "not key=value" in zlayerd("node", "ls", "--label", "gpu", code=2).err
    assert "--label" not in zlayerd("node", "ls", "--help").out


def test_the_removal_of_one_node_has_the_fields_of_both_releases(zlayerd, cluster):
    cluster.state.add_node(1000, "a")
    removed = {"id": 1000, "removed": True}
    document = json.loads(zlayerd("node", "remove", "a", "-y", "-o", "json").out)
    assert document == {**removed, "items": [removed]}


def test_a_new_token_has_its_join_address(zlayerd):
    made = json.loads(zlayerd("token", "create", "-o", "json").out)
    assert made["join_address"] == made["join_addresses"][0]


@pytest.fixture
def at_old(alone):
    """Runs a command at a server that gives these answers, in order."""
    alone.monkeypatch.setenv("ZLAYER_TOKEN", "secret")

    def run(answers, *args, code=0):
        with scripted(answers) as server:
            return alone(*args, "--addr", f"127.0.0.1:{server.port}", code=code)

    return run


def refusal(status, code, message):
    return answer(status, json.dumps({"error": {"code": code, "message": message, "hint": ""}}))


def unknown(parameter):
    return refusal(400, "invalid_request", f"{parameter}: unknown parameter; there are consistency")


def page(*items, **more):
    return said({"items": items, "revision": 3, **more})


def without(view, *names):
    return {name: value for name, value in view.items() if name not in names}


NO_PATH = refusal(404, "not_found", "there is nothing at this path")
#: The same from release 274068e, whose errors are problem documents.
LATER_NO_PATH = answer(
    404, json.dumps({"code": "not_found", "detail": "there is nothing at this path"})
)
NODE = without(
    node_view(1000, "a"), "detail", "drain", "cordoned", "replicas", "inventory", "ip", "grants"
)
TOKEN = without(token_view(JTI, uses={"cd" * 32: 1001, "ef" * 32: 1000}), "use_count", "grants")


def test_nodes_of_an_old_server_are_listed_inspected_and_drained(at_old):
    assert at_old([page(NODE)], "node", "ls").rows[1][:3] == ["1000", "a", "Ready"]
    inspected = at_old([said({"node_id": 1}), said(NODE)], "node", "inspect", 1000)
    assert ["draining", "no"] in inspected.rows
    answers = [said(NODE), said({"id": 1000, "draining": True}), said(NODE)]
    assert at_old(answers, "node", "drain", 1000).out == "draining 1000 (a)\n"


def test_tokens_of_an_old_server_are_made_listed_and_inspected(at_old):
    made = {**without(TOKEN, "uses"), "token": "zlt1", "cluster_id": "c", "join_address": "a:1"}
    assert "zlayerd worker --server a:1 " in at_old([said(made)], "token", "create").out
    listed = [unknown("after"), page(TOKEN, {**TOKEN, "jti": "cd" * 16})]
    assert at_old(listed, "token", "ls").rows[1][2:4] == ["live", "2/3"]
    answers = [*listed, said(TOKEN), NO_PATH, said(TOKEN)]
    assert ["nodes", "1000,1001"] in at_old(answers, "token", "inspect", "ab").rows


def test_the_newest_events_of_an_old_server_are_read_forwards(at_old):
    events = [event_view(revision, "joined") for revision in (1, 2, 3)]
    answers = [unknown("before"), page(*events, lost=None), page(lost=None)]
    assert at_old(answers, "events", "--limit", 2, "-o", "name").out.split() == ["2", "3"]


def test_a_gap_in_the_events_of_an_old_server_is_reported(at_old):
    lost = {"after": 1, "resumes_after": 7, "revision": 9, "why": "no_longer_kept"}
    assert "from 2 to 7" in at_old([page(lost=lost)], "events", "--after", 1).err


def test_a_learner_of_an_old_server_is_no_voter(at_old):
    learner = without(server_view(2, 5, voter=False), "role")
    assert at_old([page(learner, leader=1)], "raft", "peers").rows[1][:2] == ["2", "learner"]


def test_an_error_of_an_old_server_keeps_its_text_and_exit_code(at_old):
    answers = [refusal(404, "token_not_found", "there is no token")]
    assert "there is no token" in at_old(answers, "token", "revoke", JTI, code=4).err


@pytest.mark.parametrize(
    ("reply", "args", "lacking"),
    [
        (NO_PATH, ("service", "ls"), "this command"),
        (LATER_NO_PATH, ("job", "ls"), "this command"),
        (LATER_NO_PATH, ("ui", "--no-open"), "this command"),
        (unknown("selector"), ("node", "ls", "-l", "!spot"), "the parameter selector"),
        (said({"node_id": 1}), ("clock",), "the clocks"),
    ],
)
def test_a_missing_feature_is_attributed_to_an_old_server(at_old, reply, args, lacking):
    told = at_old([reply], *args, code=1).err
    assert f"the server is older than this command line: it does not know {lacking}" in told
