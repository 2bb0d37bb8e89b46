"""The Python API of `LeaseTable`: values, errors, buffers, threads and fork."""

import array
import ctypes
import pickle
import threading
from datetime import timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.boundary.scripts import run_script
from zlayer_native import AdaptiveTtlConfig, LeaseTable, ManualClock
from zlayer_native.errors import ConfigError, LeaseTableFull, StaleLease


@pytest.mark.parametrize(
    ("workers", "seconds"),
    [(0, 10), (10, 10), (100, 10), (500, 10), (1_000, 20), (10_000, 200), (100_000, 600)],
)
def test_ttl_of_the_contract(workers, seconds):
    assert AdaptiveTtlConfig().compute_ttl(workers) == seconds


@settings(deadline=None)
@given(
    workers=st.integers(0, 2**63),
    rate=st.integers(0, 2**32 - 1),
    low=st.integers(1, 1000),
    high=st.integers(1000, 100_000),
)
def test_ttl_is_the_clamped_quotient(workers, rate, low, high):
    config = AdaptiveTtlConfig(min_ttl_secs=low, max_ttl_secs=high, max_heartbeats_per_second=rate)
    expected = high if rate == 0 else max(low, min(high, -(-workers // rate)))
    assert config.compute_ttl(workers) == expected


def test_ttl_config_is_a_value():
    config = AdaptiveTtlConfig(min_ttl_secs=15)
    assert config == AdaptiveTtlConfig(min_ttl_secs=15)
    assert config != AdaptiveTtlConfig()
    assert hash(config) == hash(AdaptiveTtlConfig(min_ttl_secs=15))
    assert pickle.loads(pickle.dumps(config)) == config
    assert "min_ttl_secs=15" in repr(config)


def test_ttl_config_refuses_min_above_max():
    with pytest.raises(ConfigError, match="min"):
        AdaptiveTtlConfig(min_ttl_secs=100, max_ttl_secs=10)


@pytest.mark.parametrize("workers", [-1, 2**64, "10", None, 1.5])
def test_s26_ttl_rejects_an_invalid_worker_count(workers):
    with pytest.raises((OverflowError, TypeError)):
        AdaptiveTtlConfig().compute_ttl(workers)


def test_a_lease_lives_as_long_as_it_is_renewed():
    clock = ManualClock()
    table = LeaseTable()
    handle = table.grant(now_ms=clock.now_ms(), window_ms=1000)
    assert table.renew(handle, now_ms=clock.advance(900), window_ms=1000) == 1900
    assert table.expire(now_ms=clock.advance(900)) == []
    [expired] = table.expire(now_ms=clock.advance(200))
    assert (expired.handle, expired.deadline_ms, expired.overdue_ms) == (handle, 1900, 100)
    with pytest.raises(StaleLease) as caught:
        table.renew(handle, now_ms=clock.now_ms(), window_ms=1000)
    assert caught.value.handle == handle


def test_expiry_is_ordered_and_bounded():
    table = LeaseTable()
    handles = [table.grant(now_ms=0, window_ms=1000 - i) for i in range(10)]
    first = table.expire(now_ms=5000, max=4)
    rest = table.expire(now_ms=5000, max=100)
    assert [lease.handle for lease in first + rest] == handles[::-1]
    assert len(table) == 0


def test_renew_many_takes_arrays_and_bytes_and_names_the_stale():
    table = LeaseTable()
    raw = table.grant_many(3, now_ms=0, window_ms=1000)
    handles = array.array("Q")
    handles.frombytes(raw)
    table.revoke(handles[1])
    assert table.renew_many(handles, now_ms=10, window_ms=1000) == [handles[1]]
    assert table.renew_many(raw, now_ms=10, window_ms=1000) == [handles[1]]
    with pytest.raises(ValueError, match="8 bytes"):
        table.renew_many(raw[:-1], now_ms=10, window_ms=1000)


def test_renew_many_accepts_every_buffer_of_64_bit_integers():
    table = LeaseTable()
    raw = table.grant_many(4, now_ms=0, window_ms=1000)
    handles = array.array("Q", raw)
    table.revoke(handles[2])
    buffers = [
        array.array("q", raw),
        memoryview(handles)[::2],
        memoryview(b"-" + raw)[1:].cast("Q"),
        (ctypes.c_uint64 * 4)(*handles),
        bytearray(raw),
    ]
    for buffer in buffers:
        assert table.renew_many(buffer, now_ms=10, window_ms=1000) == [handles[2]]
    for empty in (array.array("Q"), b"", memoryview(handles)[:0]):
        assert table.renew_many(empty, now_ms=10, window_ms=1000) == []
    for wrong in (array.array("d", raw), array.array("I", raw), [*handles], None):
        with pytest.raises(TypeError, match="buffer of 64-bit integers"):
            table.renew_many(wrong, now_ms=10, window_ms=1000)


def test_a_duration_may_be_a_timedelta():
    second, table, clock = timedelta(seconds=1), LeaseTable(), ManualClock()
    handle = table.grant(now_ms=0, window_ms=timedelta(microseconds=1))
    assert table.deadline_ms(handle) == 1
    assert table.renew(handle, now_ms=clock.advance(second), window_ms=second) == 2000
    table.shift_by(second)
    assert table.deadline_ms(handle) == 3000
    table.promote(now_ms=0, window_ms=5 * second, spread_ms=second)
    assert table.deadline_ms(handle) == 5000
    with pytest.raises(ValueError, match="negative"):
        table.shift_by(-second)
    assert AdaptiveTtlConfig(max_ttl_secs=300 * second) == AdaptiveTtlConfig(max_ttl_secs=300)
    with pytest.raises(ValueError, match="whole number of seconds"):
        AdaptiveTtlConfig(grace_secs=second / 2)


def test_a_handle_of_another_table_is_stale():
    tables = [LeaseTable() for _ in range(5)]
    handles = [table.grant(now_ms=0, window_ms=1000) for table in tables]
    assert all(0 < handle < 2**63 for handle in handles)
    # Two tables share a generation once in 16 million times.
    assert sum(tables[0].deadline_ms(handle) is None for handle in handles[1:]) >= 3


def test_a_thaw_does_not_add_the_time_before_a_renewal():
    table, hour = LeaseTable(), 3_600_000
    single, in_batch = array.array("Q", table.grant_many(2, now_ms=0, window_ms=1000))
    table.freeze(now_ms=0)
    table.renew(single, now_ms=hour, window_ms=2000)
    table.renew_many(array.array("Q", [in_batch]), now_ms=2 * hour, window_ms=3000)
    table.thaw(now_ms=2 * hour)
    assert [table.deadline_ms(lease) - 2 * hour for lease in (single, in_batch)] == [2000, 3000]


def test_a_child_that_is_forked_during_another_threads_call_can_use_the_table():
    code = """
        import os, signal, threading, zlayer_native as zl
        table, is_done = zl.LeaseTable(), False
        table.grant_many(20_000, now_ms=0, window_ms=1)

        def keep_locked():
            while not is_done:
                table.promote(now_ms=0, window_ms=1)

        threading.Thread(target=keep_locked).start()
        for _ in range(10):
            if not os.fork():
                signal.alarm(20)
                os._exit(len(table) != 20_000)
            if status := os.wait()[1]:
                break
        is_done = True
        print(status)
    """
    ended = run_script(code)
    assert ended.output.split() == ["0"], ended.errors


def test_a_full_table_says_so_and_grants_nothing():
    table = LeaseTable(4)
    table.grant(now_ms=0, window_ms=1000)
    with pytest.raises(LeaseTableFull, match="4"):
        table.grant_many(4, now_ms=0, window_ms=1000)
    assert len(table) == 1


def test_freeze_holds_every_expiry_and_thaw_gives_the_time_back():
    table = LeaseTable()
    handle = table.grant(now_ms=0, window_ms=1000)
    table.freeze(now_ms=500)
    assert table.expire(now_ms=10_000) == []
    table.thaw(now_ms=10_500)
    assert table.expire(now_ms=10_900) == []
    assert [lease.handle for lease in table.expire(now_ms=11_100)] == [handle]


@pytest.mark.parametrize("value", [-1, 2**64, "x", None, b"1", 1.5])
def test_s26_wrong_types_are_python_errors(value):
    table = LeaseTable()
    with pytest.raises((TypeError, OverflowError)):
        table.renew(value, now_ms=0, window_ms=1)
    with pytest.raises((TypeError, OverflowError)):
        table.grant(now_ms=value, window_ms=1)


def test_s26_threads_share_one_table():
    table = LeaseTable()
    handles = array.array("Q")
    handles.frombytes(table.grant_many(1000, now_ms=0, window_ms=10_000))
    stale: list[int] = []

    def renew(start: int) -> None:
        for step in range(200):
            stale.extend(table.renew_many(handles, now_ms=start + step, window_ms=10_000))

    threads = [threading.Thread(target=renew, args=(i,)) for i in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert stale == []
    assert len(table) == 1000


def test_a_table_shows_how_many_leases_it_has():
    table = LeaseTable()
    table.grant_many(3, now_ms=0, window_ms=10)
    assert repr(table) == "<LeaseTable of 3 leases>"


@settings(deadline=None, max_examples=50)
@given(windows=st.lists(st.integers(1, 2000)), most=st.integers(0, 20))
def test_expire_many_packs_the_due_handles_in_order(windows: list[int], most: int) -> None:
    table = LeaseTable()
    deadlines = {table.grant(now_ms=0, window_ms=window): window for window in windows}
    waiting = sorted(deadlines, key=deadlines.__getitem__)
    for now_ms in range(0, 2400, 300):
        due = [handle for handle in waiting if deadlines[handle] <= now_ms][:most]
        assert array.array("Q", table.expire_many(now_ms=now_ms, max=most)).tolist() == due
        del waiting[: len(due)]
        assert len(table) == len(waiting)
