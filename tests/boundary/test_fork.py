"""S26, fork: an inherited handle raises an error in the child and keeps working in the parent."""

from pathlib import Path

import pytest

from tests.boundary.scripts import run_script
from tests.ports import free_port

#: A parent with a live server and a connected session forks; `child` is what the child does.
_PROGRAM = """
    import asyncio, contextlib, gc, json, os, sys, threading
    from pathlib import Path
    from tests.boundary.real_core import create_token, real_core
    from zlayer_native import LeaseTable
    from zlayer_native._bridge.session import Session
    from zlayer_native.errors import ForkedProcess

    def calls(core, session, options):
        server = core.server
        identity = [options[key] for key in ("certificate_pem", "key_pem", "ca_pem")]
        return {
            "server.propose": lambda: server.propose(create_token()),
            "server.wait_revision": lambda: server.wait_revision(10**9, 5),
            "server.stop": lambda: server.stop(),
            "server.nodes": lambda: server.nodes({}),
            "server.node": lambda: server.node(1000),
            "server.tokens": lambda: server.tokens({}),
            "server.token": lambda: server.token("0" * 32),
            "server.token_node": lambda: server.token_node("0" * 32, "0" * 64),
            "server.node_count": lambda: server.node_count(),
            "server.token_nodes": lambda: server.token_nodes("0" * 32, 0, 10),
            "server.events": lambda: server.events(0, 10),
            "server.status": lambda: server.status(),
            "server.metrics": lambda: server.metrics(),
            "server.set_identity": lambda: server.set_identity(*identity),
            "session.state": lambda: session.state(),
            "session.set_resources": lambda: session.set_resources(1, 2, 3),
            "session.set_identity": lambda: session.set_identity(*identity),
            "session.next_event": lambda: session.next_event(),
            "session.leave": lambda: session.leave(5),
            "session.leave_blocking": lambda: session.leave_blocking(5),
            "session.stop": lambda: session.stop(),
        }

    def forked(calls):
        for name, call in calls.items():
            try:
                result = call()
                if asyncio.iscoroutine(result):
                    asyncio.run(result)
            except ForkedProcess as error:
                assert str(os.getppid()) in str(error) and str(os.getpid()) in str(error), error
                assert "after the fork" in str(error), error
            else:
                print("NOT REFUSED", name)

    async def main(root):
        async with real_core(root) as core:
            options = await core.session_options()
            session = Session.start(options)
            assert (await session.next_event())["type"] == "connected"
            sys.stdout.flush()
            pid = os.fork()
            if pid == 0:
                CHILD
            _, status = await asyncio.to_thread(os.waitpid, pid, 0)
            print("child", os.waitstatus_to_exitcode(status))
            # The parent goes on: commands are answered, events wake it, the session beats.
            await core.token()
            revision = json.loads(core.server.status())["revision"]
            waiting = asyncio.create_task(core.server.wait_revision(revision, 20))
            await asyncio.sleep(0)
            await core.token()
            assert await waiting > revision
            assert session.state()["state"] == "connected"
            await core.server.propose({"type": "remove_node", "node_id": options["node_id"]})
            while (event := await session.next_event())["type"] != "refused":
                pass
            session.stop()
            print("parent", event["removed"])

    asyncio.run(main(Path(sys.argv[1])))
"""


def run_parent(root: Path, child: str) -> list[str]:
    ended = run_script(_PROGRAM.replace("CHILD", child), root)
    assert ended.code == 0, ended.errors
    assert ended.output.splitlines()[-1] == "parent True"
    return ended.output.splitlines()[:-1]


def test_s26_every_call_of_a_handle_is_refused_in_a_child(tmp_path: Path) -> None:
    child = "forked(calls(core, session, options)); sys.stdout.flush(); os._exit(7)"
    assert run_parent(tmp_path, child) == ["child 7"]


@pytest.mark.parametrize(
    "child",
    ["del server, session; gc.collect(); os._exit(7)", "sys.exit(7)"],
    ids=["thrown_away", "interpreter_ends"],
)
def test_s26_a_child_that_destroys_its_handles_exits_without_affecting_the_parent(
    tmp_path: Path, child: str
) -> None:
    """The threads that a handle would wait for are not there."""
    ended = run_script(
        f"""
        import asyncio, gc, json, os, select, sys
        from pathlib import Path
        from tests.boundary.real_core import real_core, server_options
        from zlayer_native._native import ServerNode, WorkerSession
        from zlayer_native.identity.authority import Authority

        root = Path(sys.argv[1])

        async def options():
            async with real_core(root) as core:
                return await core.session_options()

        worker = asyncio.run(options())
        authority = Authority.open(root / "cluster")
        server = ServerNode.start(json.dumps(server_options(authority, root)).encode())
        worker["servers"] = [server.local_addr()]
        session = WorkerSession.start(json.dumps(worker).encode())

        def connected():
            select.select([session.wake_fd()], [], [], 20)
            return any(json.loads(event)["type"] == "connected" for event in session.drain())

        assert connected()
        if (pid := os.fork()) == 0:
            {child}
        print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        assert json.loads(session.state())["state"] == "connected"
        server.submit(5, b'{{"type": "revoke_token", "jti": "00"}}')
        done = []
        while not done:
            select.select([server.wake_fd()], [], [], 20)
            done = server.drain()
        assert done[0][0] == 5 and "token_not_found" in done[0][2]
        session.stop()
        server.shutdown(5.0)
        print("ending")
        """,
        tmp_path,
    )
    assert ended.code == 0, ended.errors
    assert ended.output.split() == ["7", "ending"]
    assert ended.ended_within(5), ended


def test_s26_a_child_can_have_handles_of_its_own(tmp_path: Path) -> None:
    child = """
                table = LeaseTable()
                handle = table.grant(now_ms=0, window_ms=1)
                assert [lease.handle for lease in table.expire(now_ms=5)] == [handle]

                async def fresh():
                    async with real_core(root / "child") as own:
                        await own.token()
                        other = Session.start(await own.session_options())
                        assert (await other.next_event())["type"] == "connected"
                        other.stop()

                asyncio.run(fresh())
                os._exit(7)
    """.strip()
    assert run_parent(tmp_path, child) == ["child 7"]


def test_s26_a_lease_table_is_memory_and_goes_into_the_child(tmp_path: Path) -> None:
    """It has no thread: parent and child have a copy each."""
    ended = run_script(
        """
        import os
        from zlayer_native import LeaseTable
        table = LeaseTable()
        handle = table.grant(now_ms=0, window_ms=1000)
        if (pid := os.fork()) == 0:
            assert table.renew(handle, now_ms=500, window_ms=1000) == 1500
            table.revoke(handle)
            os._exit(7)
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 7
        assert table.deadline_ms(handle) == 1000
        """
    )
    assert ended.code == 0, ended.errors


def test_a_child_keeps_neither_the_log_nor_the_port_of_a_killed_parent(tmp_path: Path) -> None:
    """A program with a server forks, as `multiprocessing` does, and is killed: it starts again."""
    ended = run_script(
        """
        import json, os, signal, sys
        from pathlib import Path
        from tests.boundary.real_core import server_options
        import zlayer_native._bridge
        from zlayer_native._native import ServerNode
        from zlayer_native.identity.authority import Authority

        root = Path(sys.argv[1])
        authority = Authority.open_or_create(root / "cluster")

        def start(listen):
            options = server_options(authority, root, listen=listen)
            return ServerNode.start(json.dumps(options).encode())

        # The child of the server ends when this process closes the other end of its pipe.
        ends, holds = os.pipe()
        ready, says = os.pipe()
        if (parent := os.fork()) == 0:
            os.close(holds)
            server = start(sys.argv[2])
            address = server.local_addr()
            if os.fork() == 0:
                # Said by the child: until it has run, it has not closed what it inherited.
                os.write(says, json.dumps([address, os.getpid()]).encode())
                os.read(ends, 1)
                os._exit(0)
            signal.pause()
        address, child = json.loads(os.read(ready, 1000))
        os.kill(parent, signal.SIGKILL)
        os.waitpid(parent, 0)
        os.kill(child, 0)
        server = start(address)
        assert server.local_addr() == address
        try:
            start("127.0.0.1:0")
        except Exception as error:
            assert f"in use by process {os.getpid()}" in str(error), error
        else:
            print("TWO SERVERS OF ONE FOLDER")
        os.kill(child, 0)
        os.close(holds)
        server.shutdown(5.0)
        print("restarted")
        """,
        tmp_path,
        f"127.0.0.1:{free_port()}",
    )
    assert ended.code == 0, ended.errors
    assert ended.output.split() == ["restarted"]
