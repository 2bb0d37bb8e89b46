"""`zlayerd ca`: what it asks before it goes on, and how a wait for a rotation ends."""

from collections.abc import Sequence

import pytest

from tests.unit.cli.running import Done, Zlayerd
from tests.unit.cli.scripted import problem, said, scripted


def state(
    *cas: str, stage: str = "", nodes: Sequence[int] = (), tokens: Sequence[str] = ()
) -> bytes:
    """An answer with these CAs, of which the first one signs."""
    missing = {"servers": [], "nodes": nodes, "node_count": len(nodes), "tokens": tokens}
    rotation = {"stage": stage, "started_ms": 1, "missing": missing} if stage else None
    listed = [{"fingerprint": ca, "not_after_ms": 1, "signs": ca == cas[0]} for ca in cas]
    return said({"certificates": listed, "rotation": rotation})


def run(zlayerd: Zlayerd, verb: str, *answers: bytes, stdin: str = "", code: int = 0) -> Done:
    """Runs a verb of `ca` that has to ask for all of these answers."""
    zlayerd.monkeypatch.setenv("ZLAYER_TOKEN", "zlat_a-secret-of-this-test")
    with scripted(answers) as server:
        addr = f"http://127.0.0.1:{server.port}"
        return zlayerd("ca", *verb.split(), "--addr", addr, stdin=stdin, code=code)


@pytest.mark.parametrize(
    ("nodes", "tokens", "question"),
    [
        ([1000, 1001], [], "2 nodes will have to enrol again. Go on?"),
        ([], ["a", "b"], "2 join tokens will stop working. Go on?"),
        ([1000, 1001], ["a", "b"], "enrol again, and 2 join tokens"),
    ],
)
def test_advance_asks_before_anything_is_left_behind(
    alone: Zlayerd, nodes: list[int], tokens: list[str], question: str
) -> None:
    before = state("old", "new", stage="trust", nodes=nodes, tokens=tokens)
    after = state("new", "old", stage="sign")
    assert "pass --yes" in run(alone, "advance", code=2).err
    assert run(alone, "advance --yes", before, after).err == ""
    alone.monkeypatch.setattr("zlayer_native.cli.verbs.access.ca.check_can_ask", lambda _: None)
    assert question in run(alone, "advance", before, after, stdin="y\n").err
    assert "the rotation waits on" in run(alone, "advance", before, stdin="\n", code=1).err


def test_advance_needs_a_rotation(alone: Zlayerd) -> None:
    assert "no rotation" in run(alone, "advance --yes", state("old"), code=1).err


def test_a_wait_outlasts_an_election_and_ends_with_the_old_ca(alone: Zlayerd) -> None:
    alone.monkeypatch.setattr("zlayer_native.cli.verbs.access.ca._LOOK_SECS", 0)
    done = run(
        alone,
        "rotate --wait 1h -o name",
        state("old", stage="trust"),
        problem(503, "no_leader", "no server leads"),
        state("new", "old", stage="sign"),
        state("new", "old"),
        state("new"),
    )
    assert done.out == "new\n"
    assert "2 of 2" in done.err


def test_an_unsuccessful_wait_exits_3_with_the_reason(alone: Zlayerd) -> None:
    begun = state("old", stage="trust", nodes=[1000])
    assert "was cancelled" in run(alone, "rotate --wait 1h", begun, state("old"), code=3).err
    late = run(alone, "rotate --wait 0", begun, begun, code=3)
    assert dict(late.rows)["waits for"] == "nodes 1000"
    assert "the rotation continues" in late.err
