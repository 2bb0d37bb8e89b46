"""`zlayerd node`: what it prints in each form, and what it changes."""

import json
import time
from collections.abc import Callable
from typing import Any

import pytest
import yaml

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.fake_state import node_view
from tests.unit.cli.running import AT_LEAST_1, Zlayerd
from zlayer_native.client.http import paging
from zlayer_native.client.http.node_lookup import State
from zlayer_native.errors import NoLeader
from zlayer_native.model.generated.views import Node


@pytest.fixture(autouse=True)
def three_nodes(cluster: FakeCluster) -> None:
    cluster.state.add_node(1000, "w00", labels={"gpu": "a100", "zone": "eu-1"})
    cluster.state.add_node(1001, "w01", "Suspect", reason="connection_lost", labels={"gpu": "h100"})
    cluster.state.add_node(
        1002,
        "w02",
        "Unreachable",
        reason="lease_expired",
        address=None,
        next_beat_in_ms=None,
        lease_remaining_ms=None,
        last_beat_ago_ms=None,
        resources=None,
    )


def test_a_list_is_aligned_columns_in_a_pipe(zlayerd: Zlayerd) -> None:
    header, first, second, third = zlayerd("node", "ls").rows
    assert header == [
        "ID",
        "NAME",
        "STATE",
        "REASON",
        "SINCE",
        "LAST BEAT",
        "TTL",
        "LABELS",
        "HEALTH",
        "CORES",
        "MEMORY",
    ]
    assert first[:4] == ["1000", "w00", "Ready", "session_opened"]
    assert first[4:9] == ["12s ago", "1s ago", "10s", "gpu=a100,zone=eu-1", "ok"]
    assert second[1:4] == ["w01", "Suspect", "connection_lost"]
    assert third[1:6] == ["w02", "Unreachable", "lease_expired", "12s ago", "-"]


def test_a_list_shows_what_each_node_offers(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    inventory = {"os": "linux", "arch": "x86_64", "cpu_millicores": 3500, "memory_bytes": 8 << 30}
    inventory |= {"devices": [], "ports": {"first": 20000, "last": 20099}}
    cluster.state.add_node(1003, "w03", inventory=inventory)
    assert zlayerd("node", "ls").rows[-1][-2:] == ["3.5", "8.0GiB"]


def test_columns_start_at_the_same_place_in_every_line(zlayerd: Zlayerd) -> None:
    lines = zlayerd("node", "ls").out.splitlines()
    at = lines[0].index("STATE")
    assert [line[at - 1 :].split()[0] for line in lines] == [
        "STATE", "Ready", "Suspect", "Unreachable",
    ]  # fmt: skip
    assert all(line[at - 2 : at] == "  " for line in lines)


def test_wide_says_more_and_cuts_nothing(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.add_node(1003, "n" * 63, labels={f"key-{i}": "v" * 63 for i in range(32)})
    out = zlayerd("node", "ls", "-o", "wide").out
    assert "n" * 63 in out
    assert out.count("v" * 63) == 32
    assert "127.0.0.1:50000" in out
    assert "ab" * 16 in out
    assert len(out.splitlines()) == 5


@pytest.mark.parametrize("form", ["json", "yaml"])
def test_documents_are_the_apis_own(zlayerd: Zlayerd, cluster: FakeCluster, form: str) -> None:
    read = {"json": json.loads, "yaml": yaml.safe_load}[form]
    assert read(zlayerd("node", "ls", "-o", form).out) == {
        "items": list(cluster.state.nodes.values()),
        "revision": 0,
    }
    assert read(zlayerd("node", "inspect", 1000, "-o", form).out) == cluster.state.nodes[1000]


def test_names_are_ids_one_a_line(zlayerd: Zlayerd) -> None:
    assert zlayerd("node", "ls", "-o", "name").out == "1000\n1001\n1002\n"


def test_lists_can_be_narrowed(zlayerd: Zlayerd) -> None:
    def ids(*args: object) -> list[str]:
        return zlayerd("node", "ls", "-o", "name", *args).out.split()

    assert ids("-l", "gpu=a100") == ["1000"]
    assert ids("--selector", "gpu=a100", "-l", "zone=us-1") == []
    assert ids("--selector", "gpu in (h100,x)") == ["1001"]
    assert ids("-l", "gpu", "-l", "zone in (eu-1,eu-2)") == ["1000"]
    assert ids("-l", "!gpu") == ["1002"]
    assert ids("--status", "suspect") == ["1001"]
    assert ids("--status", "suspect,Unreachable") == ["1001", "1002"]
    assert ids("--status", "ready,Left", "--state", "Unreachable") == ["1000", "1002"]
    assert ids("--status", "Left") == []
    assert ids("--limit", 2) == ["1000", "1001"]


def test_every_state_of_the_api_can_be_asked_for() -> None:
    from zlayer_native.api.dashboard.node_index import STATES

    assert tuple(state.value for state in State) == STATES


def test_an_empty_list_has_its_header_and_a_remark(zlayerd: Zlayerd) -> None:
    done = zlayerd("node", "ls", "--status", "left")
    assert done.out.startswith("ID ")
    assert done.err == "no nodes\n"


def test_all_pages_are_read(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(paging, "PAGE_MAX", 2)
    for node_id in (1003, 1010, 5000):
        cluster.state.add_node(node_id, f"w{node_id}")
    page = json.loads(zlayerd("node", "ls", "-o", "json").out)
    assert [item["id"] for item in page["items"]] == [1000, 1001, 1002, 1003, 1010, 5000]
    limited = zlayerd("node", "ls", "-o", "name", "--limit", 3).out.split()
    assert limited == ["1000", "1001", "1002"]


@pytest.mark.parametrize(
    ("args", "says"),
    [
        (["--status", "dead"], "'dead' is not one of Ready, Suspect"),
        (["--status", "ready,dead"], "'dead' is not one of"),
        (["--limit", "0"], AT_LEAST_1),
        (["-o", "xml"], "'xml' is not one of"),
    ],
)
def test_wrong_usage_exits_2(zlayerd: Zlayerd, args: list[str], says: str) -> None:
    assert says in zlayerd("node", "ls", *args, code=2).err


def test_an_api_rejection_is_shown_with_its_reason(zlayerd: Zlayerd) -> None:
    refused = zlayerd("node", "ls", "-l", "zone in eu", code=1).err
    assert "selector 'zone in eu': character 9: expected '(' and values" in refused


def test_inspect_says_what_is_known(zlayerd: Zlayerd) -> None:
    facts = dict(zlayerd("node", "inspect", 1000).rows)
    assert facts["state"] == "Ready"
    assert facts["since"].startswith("12s ago (20")
    assert facts["last beat"] == "1s ago"
    assert facts["lease left"] == "18s"
    assert facts["cpu"] == "1.50 of 8 cores"
    assert facts["memory"] == "3.0GiB of 16.0GiB"
    assert facts["incarnation"] == "18446744073709551615"
    silent = dict(zlayerd("node", "inspect", 1002).rows)
    assert (silent["address"], silent["last beat"], silent["cpu"]) == ("-", "-", "8 cores")


def test_inspect_says_how_long_a_lost_node_had_been_silent(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    """By the cluster's time: this machine's clock is years away."""
    now = cluster.state.clock["time_ms"] = 1_750_000_000_000
    cluster.state.nodes[1001].update(since_ms=now - 60_000, last_beat_ago_ms=63_500)
    told = dict(zlayerd("node", "inspect", 1001).rows)["reason"]
    assert told == "connection_lost, 3s after its last beat"
    cluster.state.nodes[1001].update(last_beat_ago_ms=None)  # As a follower has it.
    assert dict(zlayerd("node", "inspect", 1001).rows)["reason"] == "connection_lost"
    detail = "connection reset by peer, 1.2 s after its last beat"
    cluster.state.nodes[1001].update(detail=detail, connected=None)
    told = dict(zlayerd("node", "inspect", 1001).rows)
    assert (told["reason"], told["connected"]) == (f"connection_lost: {detail}", "-")


def test_a_name_is_as_good_as_an_id_while_one_node_has_it(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    assert dict(zlayerd("node", "inspect", "w01").rows)["id"] == "1001"
    cluster.state.add_node(1007, "w01")
    done = zlayerd("node", "inspect", "w01", code=1)
    assert "2 nodes are named w01: 1001 (Suspect), 1007 (Ready)" in done.err
    assert "hint: give the id" in done.err


def test_digits_are_an_id_even_where_a_node_has_them_for_a_name(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.add_node(1009, "1000")
    assert dict(zlayerd("node", "inspect", "1000").rows)["name"] == "w00"


@pytest.mark.parametrize("wanted", ["77", "nobody", "../tokens", "1e3", "-1", "²", "9" * 40])
@pytest.mark.parametrize("verb", ["inspect", "drain", "undrain"])
def test_a_node_that_is_not_there_exits_4(zlayerd: Zlayerd, verb: str, wanted: str) -> None:
    done = zlayerd("node", verb, "--", wanted, code=4)
    assert "no node" in done.err or "no such node" in done.err


def test_drain_and_undrain(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert zlayerd("node", "drain", 1000).out == "draining 1000 (w00)\n"
    assert cluster.state.nodes[1000]["draining"] is True
    done = zlayerd("node", "undrain", "w00", "-o", "json")
    assert json.loads(done.out) == {"id": 1000, "draining": False}
    assert cluster.state.nodes[1000]["draining"] is False


def test_remove_requires_yes_without_a_terminal(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert "pass --yes" in zlayerd("node", "remove", 1000, stdin="y\n", code=2).err
    assert 1000 in cluster.state.nodes


def test_remove_deletes_a_node_by_id_or_name(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert zlayerd("node", "remove", 1000, "--yes").out == "removed 1000 (w00)\n"
    assert list(cluster.state.nodes) == [1001, 1002]
    done = zlayerd("node", "remove", "w01", "-y", "-o", "json")
    removed = {"id": 1001, "removed": True}
    assert json.loads(done.out) == {**removed, "items": [removed]}
    assert "hint: list the nodes" in zlayerd("node", "remove", 1000, "--yes", code=4).err


def test_nodes_are_removed_by_state_and_labels(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    done = zlayerd("node", "remove", "--state", "suspect", "--state", "Unreachable", "--yes")
    assert done.out == "removed 1001 (w01)\nremoved 1002 (w02)\n"
    assert list(cluster.state.nodes) == [1000]
    assert "no nodes to remove" in zlayerd("node", "remove", "--selector", "!gpu", "-y").err
    assert zlayerd("node", "remove", "-l", "gpu", "-y").out == "removed 1000 (w00)\n"


def test_several_nodes_are_removed_once_each(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    zlayerd("node", "remove", 1000, "w00", 1002, "--yes")
    assert list(cluster.state.nodes) == [1001]


@pytest.mark.parametrize("args", [(), (1000, "--state", "Ready")])
def test_a_removal_without_a_choice_is_refused(
    zlayerd: Zlayerd, cluster: FakeCluster, args: tuple[object, ...]
) -> None:
    assert (
        "expected nodes by ID or name, or a filter"
        in zlayerd("node", "remove", *args, "-y", code=2).err
    )
    assert len(cluster.state.nodes) == 3


def test_one_unknown_node_removes_none(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert "no node" in zlayerd("node", "remove", 1000, "w9", "-y", code=4).err
    assert len(cluster.state.nodes) == 3


def test_prune_removes_nodes_that_have_long_been_gone(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    """By the cluster's time, which is years behind that of this machine."""
    now = 1_750_000_000_000
    cluster.state.clock["time_ms"] = now
    long_ago = now - 7_200_000
    cluster.state.nodes[1002]["since_ms"] = now - 1000
    cluster.state.nodes[1000]["since_ms"] = long_ago
    cluster.state.add_node(1003, "w03", "Left", since_ms=long_ago)
    cluster.state.add_node(1004, "w04", "Unreachable", since_ms=long_ago)
    cluster.state.add_node(2, "server-2", "Unreachable", since_ms=long_ago, role="server")
    assert "no nodes to remove" in zlayerd("node", "prune", "--older-than", "3h", "-y").err
    would = zlayerd("node", "prune", "--older-than", "1h", "--dry-run")
    assert [line.partition(" since ")[0] for line in would.out.splitlines()] == [
        "would remove 1003 (w03), Left", "would remove 1004 (w04), Unreachable",
    ]  # fmt: skip
    assert len(cluster.state.nodes) == 6
    done = zlayerd("node", "prune", "--older-than", "1h", "--state", "Left", "-y")
    assert done.out == "removed 1003 (w03)\n"
    assert zlayerd("node", "prune", "--older-than", "1h", "-y").out == "removed 1004 (w04)\n"
    assert list(cluster.state.nodes) == [1000, 1001, 1002, 2]
    assert (
        "`node remove`"
        in zlayerd("node", "prune", "--older-than", "1h", "--state", "Ready", "-y", code=2).err
    )


def test_prune_keeps_a_lost_node_with_replicas_and_remove_tells_the_price(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.clock["time_ms"] = 1_750_000_000_000
    cluster.state.add_node(1003, "w03", "Unreachable", since_ms=1, replicas=1)
    pruned = zlayerd("node", "prune", "--older-than", "1h", "--state", "Unreachable", "-y")
    assert "kept 1003 (w03): replicas may still run there" in pruned.err
    removed = zlayerd("node", "remove", "1003", "-y")
    assert (removed.out, "run twice" in removed.err) == ("removed 1003 (w03)\n", True)


def test_prune_keeps_a_node_that_may_have_volumes_after_a_restore(zlayerd, cluster):
    cluster.state.clock["time_ms"] = 1_750_000_000_000
    for node_id in (1003, 1004):
        cluster.state.add_node(node_id, f"w{node_id}", "Left", since_ms=1)
    cluster.state.unreported = [1003]
    pruned = zlayerd("node", "prune", "--older-than", "1h", "--state", "Left", "-y")
    assert "kept 1003 (w1003): not heard from since the restore" in pruned.err
    assert (1003 in cluster.state.nodes, 1004 in cluster.state.nodes) == (True, False)
    removed = zlayerd("node", "remove", "1003", "-y")
    assert (removed.out, "starts empty" in removed.err) == ("removed 1003 (w1003)\n", True)


def test_a_node_that_comes_back_meanwhile_is_kept(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.state.add_node(1003, "w03", "Left")
    found, nodes = cluster.state.page, cluster.state.nodes

    def page(query: dict[str, Any]) -> dict[str, Any]:
        listed = {**found(query), "items": [dict(node) for node in found(query)["items"]]}
        nodes[1002].update(state="Ready")  # As soon as it was listed.
        nodes.pop(1003)
        return listed

    monkeypatch.setattr(cluster.state, "page", page)
    done = zlayerd("node", "remove", "--state", "Unreachable,Left", "--yes")
    assert done.out.splitlines() == [
        "kept 1002 (w02): it has become Ready", "1003 (w03) was removed meanwhile",
    ]  # fmt: skip
    assert 1002 in nodes


VERBS_FOR_SEVERAL = [
    (["drain", "--detach"], [], lambda node: node["draining"]),
    (["cordon"], [], lambda node: node["cordoned"]),
    (["label"], ["rack=7"], lambda node: node["labels"].get("rack") == "7"),
    (["grant"], ["lock:jobs/"], lambda node: node["grants"] == ["lock:jobs/"]),
]


@pytest.mark.parametrize(("verb", "values", "is_done"), VERBS_FOR_SEVERAL)
@pytest.mark.parametrize(
    "nodes",
    [["w00", 1001], ["w00,1001"], ["-l", "gpu in (a100,h100)"], ["--state", "ready,suspect"]],
)
def test_every_verb_takes_several_nodes(
    zlayerd: Zlayerd,
    cluster: FakeCluster,
    verb: list[str],
    values: list[str],
    is_done: Callable[[dict[str, Any]], bool],
    nodes: list[object],
) -> None:
    zlayerd("node", *verb, *nodes, *values)
    changed = [node_id for node_id, node in cluster.state.nodes.items() if is_done(node)]
    assert changed == [1000, 1001]


@pytest.mark.parametrize(("verb", "values", "is_done"), VERBS_FOR_SEVERAL)
def test_other_nodes_are_changed_when_one_is_not_found(
    zlayerd: Zlayerd,
    cluster: FakeCluster,
    verb: list[str],
    values: list[str],
    is_done: Callable[[dict[str, Any]], bool],
) -> None:
    done = zlayerd("node", *verb, "w00", "nobody", 77, 1002, *values, code=4)
    assert [line for line in done.err.splitlines() if line.startswith("error: ")] == [
        f"error: there is no {'node or client' if verb == ['grant'] else 'node'} nobody",
        f"error: there is no {'node or client' if verb == ['grant'] else 'node'} 77",
    ]
    changed = [node_id for node_id, node in cluster.state.nodes.items() if is_done(node)]
    assert changed == [1000, 1002]


def test_a_refusal_names_its_node_and_the_others_are_removed(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.singletons = {1000: "web"}
    done = zlayerd("node", "remove", 1000, 1001, "--yes", "-o", "json", code=1)
    assert json.loads(done.out) == {"items": [{"id": 1001, "removed": True}]}
    assert done.err.startswith("error: 1000 (w00): 1000 runs web, a singleton")
    assert list(cluster.state.nodes) == [1000, 1002]


def test_no_other_node_is_tried_while_nobody_leads(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    propose = cluster.state.propose

    def first_only(command: dict[str, Any]) -> None:
        if cluster.state.nodes[1000]["cordoned"]:
            raise NoLeader("no server leads")
        propose(command)

    monkeypatch.setattr(cluster.state, "propose", first_only)
    done = zlayerd("node", "cordon", 1000, 1001, 1002, code=6)
    assert done.out == "cordoned 1000 (w00)\n"
    assert "stopped at 1001 (w01); not tried: 1002 (w02)" in done.err


@pytest.mark.parametrize(
    ("args", "says"),
    [
        (["cordon"], "expected nodes by ID or name, or a filter (--state, --selector)"),
        (["cordon", "-l", ""], "an empty selector would select all nodes"),
        (["remove", "-l", " ", "-y"], "an empty selector would select all nodes"),
        (["label", "w00"], "expected labels after the nodes"),
        (["label", "w00", "zone=b", "w01"], "'w01' is not key=value"),
        (["label", "zone=b"], "expected nodes by ID or name"),
        (["unlabel", "w00"], "expected label keys after the nodes"),
        (["grant", "w00"], "expected grants after the nodes"),
        (
            ["prune", "--older-than", "1h", "-l", "", "-y"],
            "an empty selector would select all nodes",
        ),
    ],
)
def test_an_invalid_node_selection_changes_nothing(
    zlayerd: Zlayerd, cluster: FakeCluster, args: list[str], says: str
) -> None:
    before = json.dumps(cluster.state.nodes)
    assert says in zlayerd("node", *args, code=2).err
    assert json.dumps(cluster.state.nodes) == before


def test_inspect_shows_several(zlayerd: Zlayerd) -> None:
    assert [row[1] for row in zlayerd("node", "inspect", 1000, "w02").rows if row[0] == "id"] == [
        "1000", "1002",
    ]  # fmt: skip
    found = json.loads(zlayerd("node", "inspect", "-l", "gpu=h100", "-o", "json").out)
    assert [node["name"] for node in found["items"]] == ["w01"]
    assert zlayerd("node", "inspect", "w00", "w9", code=4).out == ""


def test_views_have_the_fields_that_the_core_gives() -> None:
    """The fake has the core's shape; a cluster test runs the verbs against the core."""
    assert set(node_view(1, "w")) == set(Node.__annotations__)


def test_a_drain_waits_until_nothing_is_left(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.nodes[1001]["replicas"] = 2
    done = zlayerd("node", "drain", 1000, 1001, "--deadline", "0s", code=3)
    assert done.out.splitlines() == ["draining 1000 (w00)", "draining 1001 (w01)"]
    assert "replicas left: 2 on 1001 (w01)" in done.err
    assert "`zlayerd job ls -A`" in done.err  # `service ls` does not list the lanes of jobs.
    assert zlayerd("node", "drain", 1001, "--detach").err == ""
    cluster.state.nodes[1001]["replicas"] = 0
    assert zlayerd("node", "drain", 1001).err == ""


def test_a_drain_names_what_goes_down(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    place = {"slot": 0, "node_id": 1000, "node_name": "w00", "reason": "no_place", "text": "full"}
    cluster.state.stranded = [
        {**place, "service": "lab..db", "down": True},
        {**place, "service": "web", "down": False},
    ]
    assert zlayerd("node", "drain", 1000, 1001, "--dry-run").rows[1:] == [
        ["lab/db.0", "w00", "will be down", "full"],
        ["web.0", "w00", "holds up the drain", "full"],
    ]
    zlayerd("node", "drain", 1000, "--force", "--keep-serving", code=2)
    assert not cluster.state.nodes[1000]["draining"]
    zlayerd("node", "drain", 1000, "--detach")
    assert "--allow-downtime" in zlayerd("node", "drain", 1000).err
    assert cluster.state.nodes[1000]["drain"]["keep_serving"]
    lines = zlayerd("node", "drain", 1000, "--allow-downtime").err.splitlines()
    assert not cluster.state.nodes[1000]["drain"]["keep_serving"]
    assert [line for line in lines if not line.startswith("hint")] == [
        "warning: lab/db.0 on w00 will be down: full",
        "the drain waits for web.0 on w00: full",
        "warning: lab/db.0 on w00 is down: full",
        "the drain waits for web.0 on w00: full",
    ]


def test_a_drain_has_a_reason(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    zlayerd("node", "drain", "w00", "--force", "--reason", "disk 2 fails")
    told = "drained by force by admin: disk 2 fails"
    assert zlayerd("node", "ls").rows[1][3] == told
    assert dict(zlayerd("node", "inspect", "w00").rows)["draining"].startswith(told)
    zlayerd("node", "undrain", "w00")
    assert cluster.state.nodes[1000]["drain"] is None


@pytest.mark.parametrize(("state", "days"), [("Draining", "3d"), ("Unreachable", "9d")])
def test_the_since_column_matches_the_state_shown(
    zlayerd: Zlayerd, cluster: FakeCluster, state: str, days: str
) -> None:
    now, day = int(time.time() * 1000) - 60_000, 86_400_000
    drain = {"by": "admin", "reason": "", "force": False, "since_ms": now - 3 * day}
    cluster.state.nodes[1000].update(state=state, since_ms=now - 9 * day, drain=drain)
    assert zlayerd("node", "ls").rows[1][4].startswith(days)
    assert dict(zlayerd("node", "inspect", "w00").rows)["since"].startswith(days)


def test_a_node_gets_another_name(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert zlayerd("node", "rename", "w00", "gpu-7").out == "1000 (w00) is gpu-7 now\n"
    assert cluster.state.nodes[1000]["name"] == "gpu-7"
    answer = json.loads(zlayerd("node", "rename", 1000, "gpu-8", "-o", "json").out)
    assert answer == {"id": 1000, "name": "gpu-8"}
    assert "name: expected 1-63 of" in zlayerd("node", "rename", 1000, "a b", code=1).err
    assert "no node or client w00" in zlayerd("node", "rename", "w00", "a", code=4).err


def test_cordon_and_label(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert zlayerd("node", "cordon", "w00").out == "cordoned 1000 (w00)\n"
    assert cluster.state.nodes[1000]["cordoned"] is True
    assert "Ready,cordoned" in zlayerd("node", "ls").out
    assert "Ready,cordoned" in zlayerd("node", "inspect", "w00").out
    assert zlayerd("node", "uncordon", 1000).out == "no longer cordoned 1000 (w00)\n"
    assert "cordoned" not in zlayerd("node", "ls").out
    said = zlayerd("node", "label", 1000, "zone=b", "rack=7").out
    assert said == "labels of 1000 (w00): gpu=a100, zone=b, rack=7\n"
    assert zlayerd("node", "unlabel", 1000, "gpu", "rack").out == "labels of 1000 (w00): zone=b\n"
    assert zlayerd("node", "unlabel", "w00,w01", "zone", "gpu", "-o", "name").out == "1000\n1001\n"
    assert zlayerd("node", "label", "w00", "w01", "zone=c").out.count("zone=c") == 2
    zlayerd("node", "unlabel", "--selector", "zone", "zone")
    assert [node["labels"] for node in cluster.state.nodes.values()] == [{}, {}, {}]


def test_labels_are_read_back_once_a_follower_has_them(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    committed, apply = [], cluster.state.propose

    async def catch_up(_: object) -> None:
        while committed:
            apply(committed.pop())

    monkeypatch.setattr(cluster.state, "propose", committed.append)
    monkeypatch.setattr("tests.unit.cli.fake_cluster.StatefulCore.read_barrier", catch_up)
    assert "rack=7" in zlayerd("node", "label", 1000, "rack=7").out
