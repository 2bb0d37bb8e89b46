"""Commands and outputs in the modes in which servers run replicas themselves."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.inside.caller import Caller, tree
from tests.cluster.inside.single_node import SingleNode
from tests.cluster.support.static_nodes import StaticNodes

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.mark.parametrize("mode", ["single-node", "static"])
def test_each_node_runs_commands_and_stores_outputs(mode: str, tmp_path: Path) -> None:
    nodes = StaticNodes(tmp_path, 2, threshold=60) if mode == "static" else SingleNode(tmp_path, 1)
    with closing(nodes):
        nodes.form()
        with Caller(nodes.all[-1]) as caller:
            for node in nodes.all:
                name, place = f"on-{node.node_id}", {"node": node.node_id}
                caller.service(name, place=place)
                done = caller.api.exec(name, ["sh", "-c", "cat; echo $ZLAYER_NODE_ID"], input=b">")
                assert (done.exit_code, done.stdout) == (0, b">%d\n" % node.node_id)

                name = f"job-{name}"
                job = caller.job(
                    name, "echo $ZLAYER_NODE_ID | tee out >other", outputs=["out"], place=place
                )
                assert job["run"]["state"] == "succeeded", job
                caller.api.jobs.fetch(name, tmp_path / name)
                assert tree(tmp_path / name) == {"0/out": f"{node.node_id}\n"}
                assert job["run"]["left"]["names"] == ["other"]
                caller.api.cp(f"{name}.0:other", tmp_path / name)
                assert (tmp_path / name / "other").read_text() == f"{node.node_id}\n"
