"""The checks notice breaks that are planted in the product, or in a copy of it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.builds import RECORDED, ROOT
from tests.compat.record import SURFACE
from tests.compat.stored.site import differences
from tests.compat.surface import facts, rpcs
from tests.compat.surface.command_line import verb
from tests.compat.surface.python_names import python_names
from zlayer_native import blocking
from zlayer_native.cli.command_tree import load

_RECORDED = facts.read(RECORDED / "274068e" / SURFACE)


def recorded(beginning: str) -> set[str]:
    return {fact for fact in _RECORDED if fact.startswith(beginning)}


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_removed_method_and_a_changed_signature(monkeypatch: pytest.MonkeyPatch) -> None:
    thing = "python zlayer_native.blocking.Cluster"
    (owner,) = (one for one in blocking.Cluster.__mro__ if "nodes" in vars(one))
    monkeypatch.delattr(owner, "nodes")
    monkeypatch.setattr(blocking.Cluster, "wait_ready", lambda self, timeout: None)
    today = set(python_names(["zlayer_native.blocking"], recorded(thing)))
    assert facts.lost(recorded(f"{thing}."), today) == [
        f"{thing}.nodes",
        f"{thing}.wait_ready !! requires timeout",
        f"{thing}.wait_ready :: default of timeout is null",
    ]


def test_a_removed_flag_is_lost_and_a_hidden_one_is_not() -> None:
    drain = load("node").commands["drain"]
    flags = {each.opts[0]: each for each in drain.params}
    drain.params.remove(flags["--force"])
    flags["--reason"].hidden = True
    today = set(verb("cli node drain", drain, hidden=True))
    assert facts.lost(recorded("cli node drain -"), today) == ["cli node drain --force"]


def test_a_removed_field_and_a_changed_type() -> None:
    before = set(facts.shape("x", {"items": [{"id": 1, "name": "a", "end": None}]}))
    today = set(facts.shape("x", {"items": [{"id": "1", "end": 5, "new": True}]}))
    assert facts.lost(before, today) == ["x.items[].id :: is number", "x.items[].name"]


def test_a_renumbered_field_of_a_message(tmp_path: Path) -> None:
    protos = shutil.copytree(ROOT / "proto", tmp_path / "proto")
    file = protos / "zlayer/cluster/v1/coordination.proto"
    head, name, rest = file.read_text().partition("message GetValueRequest {")
    file.write_text(head + name + rest.replace(" = 1;", " = 99;", 1))
    today = {" ".join(fact.split()) for fact in rpcs.messages(rpcs.declared(protos))}
    assert facts.lost(recorded("message "), today) == ["message GetValue request .1"]


def test_stored_data_that_is_changed_or_gone() -> None:
    found = differences({"a": 1, "b": None, "c": 3}, {"a": 2, "c": 3, "new": 4})
    assert found == ["a: 1 is now 2", "b: null is now gone"]


def test_a_route_may_not_ask_for_another_scope() -> None:
    def route(scope: str) -> set[str]:
        return {"route GET /a", f"route GET /a !! requires the scope {scope}"}

    assert facts.lost(route("read"), route("monitor")) != []
    assert facts.lost(route("read"), route("operate")) == sorted(route("operate") - route("read"))
    assert facts.lost({"route GET /a"}, route("monitor")) != []
