"""The commands of docs/guides/network.md work, in mode single-node on a host of their own."""

from pathlib import Path

from tests.builds import ROOT
from tests.cluster.network.boot import RANGE
from tests.cluster.network.site import MARKS
from tests.cluster.support.namespaces import Network
from tests.examples.blocks import Command, blocks
from tests.examples.shell import Shell
from tests.requirements import require
from zlayer_native.replicas.network.hub import remove_network

pytestmark = MARKS

START = [
    "export ZLAYER_TOKEN_FILE=data/admin.token no_proxy='*'",
    "zlayerd server --data-dir data --http 127.0.0.1:3669 --set cluster.mode=single-node"
    f" --set services.network.range={RANGE} --set services.stop_timeout=0 &",
    "zlayerd status --wait 30s",
    "zlayerd raft feature-level show | xargs | grep -E '^level ([7-9]|[0-9]{2})'",
]


def test_the_guides_example_prints_the_output_shown(tmp_path: Path) -> None:
    require(by="test-programs-setup", crun="crun", curl="curl")
    (example,) = blocks((ROOT / "docs/guides/network.md").read_text())
    with Network(1) as network, network.inside(1):
        try:
            with Shell(tmp_path) as shell:
                for command in [*(Command("$", text, "") for text in START), *example.commands]:
                    shell.run(command)
        finally:
            remove_network(tmp_path / "work/data/services")
