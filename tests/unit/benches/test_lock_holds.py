"""The checks of the lock contention benchmark detect each kind of fault."""

from benches.peers.lock_holds import Hold, Killed, figures

MS = 1_000_000
NOBODY = Killed(frozenset(), (), 3)


def hold(fence: int, asked: int, held: int, ended: int) -> Hold:
    return Hold(fence, asked * MS, held * MS, ended * MS)


def test_a_queue_in_order_has_no_faults() -> None:
    found = figures([hold(3, 2, 9, 10), hold(1, 0, 1, 2), hold(2, 1, 4, 5)], NOBODY)
    assert found["holds"] == 3
    faults = ("two_holders", "fences_repeated", "fences_that_fell", "overtaken_ms_max")
    assert not any(found[fault] for fault in faults)
    assert (found["hand_over_p50_ms"], found["hand_over_max_ms"]) == (2, 4)
    assert found["after_ttl_p50_ms"] is found["stall_p50_ms"] is None


def test_each_fault_shows() -> None:
    two = figures([hold(1, 0, 1, 5), hold(2, 0, 4, 6)], NOBODY)
    assert two["two_holders"] == 1
    repeated = figures([hold(1, 0, 1, 2), hold(1, 0, 3, 4)], NOBODY)
    assert (repeated["fences_repeated"], repeated["fences_that_fell"]) == (1, 0)
    fell = figures([hold(2, 7, 8, 9), hold(1, 0, 10, 11)], NOBODY)
    assert (fell["fences_that_fell"], fell["overtaken_ms_max"]) == (1, 7)


def test_waiting_for_a_killed_holder_does_not_count_as_a_handover() -> None:
    holds = [hold(1, 0, 1, 2), hold(2, 0, 3, 4), hold(3, 0, 3104, 3105), hold(4, 0, 3905, 3906)]
    found = figures(holds, Killed(frozenset({2}), (3200 * MS,), 3))
    assert (found["holders_killed"], found["after_ttl_max_ms"]) == (1, 100)
    assert (found["leaders_killed"], found["stall_max_ms"]) == (1, 800)
    assert found["hand_over_max_ms"] == 800
