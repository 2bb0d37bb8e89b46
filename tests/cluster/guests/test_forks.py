"""A cluster that was opened before a fork works in the child."""

import pytest

from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

_GEVENT = "from gevent import monkey; monkey.patch_all()\n"
_IN_CHILD = """
def fork(work):
    if (child := os.fork()) == 0:
        try:
            work()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    return child

def succeeds(child):
    return os.waitpid(child, 0)[1] == 0
"""


@pytest.mark.parametrize("patched", ["never", "before", "after"])
def test_what_was_made_at_import_time_works_in_forked_workers(data, program, patched):
    parent = program(_GEVENT if patched == "before" else "").open(data, timeout=PATIENCE)
    parent.run(_IN_CHILD)
    results = parent.run(f"""
        values = cluster.values

        @cluster.lock("count", ttl=60)
        def count():
            entry = values.get("count")
            values.put("count", str(int(entry.value) + 1 if entry else 1))

        def work():
            if {patched == "after"}:
                exec({_GEVENT!r})
            import threading
            threads = [threading.Thread(target=count) for _ in range(5)]
            [thread.start() for thread in threads]
            [thread.join() for thread in threads]
            assert cluster.is_leader() and cluster.secrets.list() == []
            assert succeeds(fork(count))

        count()
        children = [fork(work) for _ in range(2)]
        result = [*map(succeeds, children)], values.get("count").value
    """)
    assert results == ([True, True], b"13")
    parent.exit()


def test_parts_work_in_forked_workers_whichever_process_used_them_first(data, program):
    parent = program().open(data, timeout=PATIENCE)
    parent.run(_IN_CHILD)
    assert parent.run("""
        def use(*parts):
            assert not any(part.list() for part in parts)

        def work():
            jobs = cluster.jobs
            assert jobs is cluster.jobs and secrets is cluster.secrets
            use(secrets, tokens, jobs, cluster.services, cluster.clients)
            assert succeeds(fork(lambda: use(jobs, secrets)))

        use(secrets := cluster.secrets, tokens := cluster.tokens)
        result = succeeds(fork(work))
    """)


def test_held_locks_and_mirrors_stay_with_the_parent(data, program):
    parent = program().open(data)
    parent.run(_IN_CHILD)
    assert parent.run("""
        def work():
            cluster.values.put("a", "1")
            for use in (lambda: lock.fence, lambda: mirror.get("a"), lambda: next(changes)):
                try:
                    use()
                except zl.ForkedProcess:
                    continue
                raise AssertionError(use)
            assert not cluster.lock("held").acquire(blocking=False)
            cluster.close()

        changes = cluster.values.watch()
        with cluster.lock("held") as lock, cluster.values.mirror("") as mirror:
            result = succeeds(fork(work)) and not lock.is_lost and lock.locked()
    """)


def test_an_asynchronous_cluster_works_on_the_child_s_loop(data, program):
    parent = program()
    parent.run(_IN_CHILD)
    assert parent.run(f"""
        import asyncio

        async def main():
            async with zl.Cluster.open(data_dir="{data}") as cluster:
                child = fork(lambda: asyncio.run(cluster.values.put("a", "1")))
                return await asyncio.to_thread(succeeds, child) and await cluster.values.get("a")

        result = bool(asyncio.run(main()))
    """)


def test_a_child_does_not_keep_the_folder_of_a_killed_parent(data, program):
    parent = program().open(data)
    with blocking.Cluster.open(data_dir=data) as guest:
        guest.values.put("a", "1")
        parent.run(_IN_CHILD + "fork(lambda: time.sleep(600))")
        parent.kill()
        assert guest.values.get("a", timeout=PATIENCE).value == b"1"


def test_a_fork_while_the_server_starts_a_program_does_not_block_the_server(program):
    """Gunicorn with `--preload` forks just as a new server probes its machine."""
    parent = program()
    parent.run(_IN_CHILD)
    assert parent.run("""
        import asyncio, subprocess, threading
        from zlayer_native.system.supervision import start_process

        forking = threading.Thread(target=fork, args=[lambda: time.sleep(600)])
        fork_exec = subprocess._fork_exec

        def beside_a_fork(*arguments):
            forking.start()
            forking.join(0.5)
            return fork_exec(*arguments)

        async def main():
            process = await start_process("echo", "a", stdout=subprocess.PIPE, cwd="/")
            return await process.communicate()

        subprocess._fork_exec = beside_a_fork
        result = asyncio.run(main()) == (b"a\\n", None)
    """)
