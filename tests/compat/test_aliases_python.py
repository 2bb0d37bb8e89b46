"""What release 2d6d296 offered to Python programs, under the names that it had there."""

from __future__ import annotations

import asyncio
import importlib
import pydoc
import subprocess
import sys
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.clusters import configs
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.node.worker.state import Phase

#: Module below the package, old name, and what it stands for.
NAMES = [
    ("", "ClusterConfig", zl.ClusterMode),
    ("", "Entry", zl.KeyValue),
    ("", "EventsLost", zl.EventsCompacted),
    ("", "Term", zl.Leadership),
    (".blocking", "Values", blocking.KV),
    (".cluster", "Entry", zl.KeyValue),
    (".cluster", "EventsLost", zl.EventsCompacted),
    (".cluster", "Term", zl.Leadership),
    (".cluster", "Values", zl.KV),
    (".config", "ClusterConfig", zl.ClusterMode),
    (".config", "RaftConfig", zl.Raft),
    (".config", "ServerPeer", zl.RaftPeer),
    (".config", "SingleNodeConfig", zl.SingleNode),
    (".config", "StaticConfig", zl.Static),
    (".config", "WorkerTierConfig", zl.WorkerTier),
    (".config", "WorkerTierServerConfig", zl.WorkerTierServer),
    (".config", "WorkerTierWorkerConfig", zl.WorkerTierWorker),
    (".errors", "ServersUnchanged", zl.MembershipChangeRefused),
    (".worker", "NodeRemoved", zl.WorkerRemoved),
    (".worker", "Phase", Phase),
    (".worker", "Worker", zl.Worker),
    (".worker", "WorkerState", zl.WorkerState),
]


@pytest.mark.parametrize(("module", "name", "current"), NAMES)
def test_an_old_name_is_an_alias_of_the_current_one_without_a_warning(module, name, current):
    assert getattr(importlib.import_module(f"zlayer_native{module}"), name) is current
    everything = {}
    exec(f"from zlayer_native{module} import *", everything)
    assert everything[name] is current


def test_help_lists_no_old_name():
    text = pydoc.render_doc(zl, renderer=pydoc.plaintext)
    assert "class KeyValue" in text
    for module, name, _ in NAMES:
        if module in ("", ".blocking", ".cluster", ".config"):
            assert name not in dir(importlib.import_module(f"zlayer_native{module}"))
            assert f"{name} = class" not in text


def test_current_names_and_a_worker_load_no_old_ones():
    code = (
        "import sys, zlayer_native as zl\n"
        "from zlayer_native.node.worker import agent\n"
        "from zlayer_native.node.daemon import worker\n"
        "assert 'zlayer_native.node.worker.worker' not in sys.modules\n"
        "for names in ('zl.Worker, zl.Raft, zl.blocking.KV, hasattr(zl, \"no\")', 'zl.Cluster'):\n"
        "  eval(names)\n"
        "  print([n for n in sys.modules if n.startswith('zlayer') and n.endswith('.compat')])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    # `Cluster` shares its administration with `connect()`, which also talks to older servers.
    assert done.stdout.splitlines() == ["[]", "['zlayer_native.client.http.compat']"]


def test_a_mode_is_placed_below_a_data_directory():
    placed = zl.WorkerTierWorker(servers=["a:1"]).below(Path("/data"))
    assert placed.identity_dir == Path("/data/worker/identity")


async def test_the_leader_can_be_awaited_and_a_lock_used_again(tmp_path):
    (config,) = configs("single-node", tmp_path)
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(PATIENCE)
        assert await cluster.leader() == cluster.leader()
        assert (await asyncio.wait_for(cluster.leader(), PATIENCE)).id == cluster.node_id

        lock = cluster.lock("a")
        async with lock:
            first = lock.fence
        async with lock:
            assert lock.fence > first
            with pytest.raises(zl.LockTimeout):
                await cluster.lock("a", wait=0).acquire()


def test_a_blocking_lock_can_be_used_again(tmp_path):
    (config,) = configs("single-node", tmp_path)
    with blocking.Cluster.open(config) as cluster:
        cluster.wait_ready(PATIENCE)
        with cluster.lock("a") as lock:
            first, lost = lock.fence, lock.lost
            lost.set()
        with lock:
            assert lock.fence > first
            assert lost.is_set()
            assert not lock.lost.is_set()
            with pytest.raises(zl.LockTimeout):
                cluster.lock("a", wait=0).acquire()
