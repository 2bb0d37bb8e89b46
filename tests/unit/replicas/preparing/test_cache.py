"""Which entries of the cache count, and which are collected."""

import os
import time

import pytest

from zlayer_native.replicas.preparing import cache as module
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.preparing.collector import Collector
from zlayer_native.replicas.preparing.trees import size_of, sweep


@pytest.fixture
def cache(tmp_path):
    found = Cache(tmp_path / "guard/work/cache", 100)
    found.make_folders()
    return found


def add(cache, key, size=60, hours=0):
    with cache.new_folder(key, 0o755) as folder:
        cache.publish(key, folder, size)
    os.utime(folder.with_suffix(".json"), (time.time() - hours * 3600,) * 2)


def kept(cache):
    return "".join(key for key in "abcde" if cache.find(key))


def test_a_folder_counts_only_once_it_is_published(cache):
    with cache.new_folder("a", 0o755) as folder:
        cache.collect(set(), is_disk_full=True)
        assert folder.is_dir()
        assert cache.find("a") is None
    assert not folder.exists()
    sweep(str(cache.trash), must_sync=False)
    assert not [*cache.trash.iterdir()]


def test_only_a_synced_entry_outlives_a_restart_of_the_machine(cache, tmp_path, monkeypatch):
    add(cache, "a")
    cache.mark_synced(cache.unsynced())
    add(cache, "b")
    assert kept(Cache(tmp_path / "guard/work/cache", 100)) == "ab"
    monkeypatch.setattr(module, "boot_key", lambda: "next")
    assert kept(Cache(tmp_path / "guard/work/cache", 100)) == "a"


def test_entries_in_use_stay_and_others_are_evicted_by_age_and_size(cache):
    for key, size, hours in (("a", 30, 999), ("b", 60, 1), ("c", 60, 2)):
        add(cache, key, size, hours)
    cache.claim(7, "a")
    own = cache.new_copy(7)
    cache.collect({7})
    assert (kept(cache), own.is_dir()) == ("ab", True)
    add(cache, "d", 1, hours=8 * 24)
    cache.collect({7})
    assert kept(cache) == "ab"
    cache.collect({7}, is_disk_full=True)
    assert kept(cache) == "a"
    cache.collect(set())
    assert (kept(cache), own.is_dir()) == ("a", False), "it was in use a moment ago"
    cache.collect(set(), is_disk_full=True)
    assert kept(cache) == ""


def test_entries_in_use_count_first_against_the_size_limit(cache):
    add(cache, "a", 999, hours=999)
    add(cache, "b", 1, hours=1)
    add(cache, "c", 1)
    cache.claim(7, "a")
    assert cache.collect({7}), "c is too new to go, so it has to be looked at again"
    assert kept(cache) == "ac"


async def test_the_files_of_uv_count_also_after_a_restart(tmp_path):
    root, size = tmp_path / "guard/work/cache", 100 << 10
    cache = Cache(root, size)
    cache.make_folders()
    with cache.new_folder("a", 0o755) as folder:
        (folder / "shared").write_bytes(os.urandom(size * 8 // 10))
        cache.publish("a", folder, size * 8 // 10)
    uv = cache.uv_folder(0)
    (uv / "shared").hardlink_to(folder / "shared")

    async def is_kept():
        collector = Collector(Cache(root, size))
        collector._fences = frozenset()
        await collector._clean(is_disk_full=False)
        return uv.exists()

    assert await is_kept(), "its file takes no space of its own"
    (uv / "own").write_bytes(os.urandom(size // 2))
    assert (await is_kept(), kept(cache), [*cache.trash.iterdir()]) == (False, "a", [])


@pytest.mark.parametrize(("is_in_an_entry", "freed_mib"), [(False, 1), (True, 0)])
def test_a_file_with_several_links_is_measured_once(tmp_path, is_in_an_entry, freed_mib):
    """Since 0.14, uv keeps each file under two names."""
    uv = tmp_path / "uv"
    for name in ("archive", "files"):
        (uv / name).mkdir(parents=True)
    (uv / "archive/data").write_bytes(os.urandom(3 << 19))
    (uv / "files/5af7").hardlink_to(uv / "archive/data")
    if is_in_an_entry:
        (tmp_path / "data").hardlink_to(uv / "archive/data")
    assert size_of(uv, unshared=True) >> 20 == freed_mib
    assert size_of(uv) >> 20 == 1
