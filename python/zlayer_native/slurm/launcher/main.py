"""The launcher's entry point."""

from __future__ import annotations

import os
import signal
import sys

from zlayer_native.slurm.launcher.environment import read_variables
from zlayer_native.slurm.launcher.first_node import FirstNode
from zlayer_native.slurm.launcher.folder import own_folder
from zlayer_native.slurm.launcher.limits import caller_limits, set_limits
from zlayer_native.slurm.launcher.node import Node
from zlayer_native.slurm.launcher.plan import Refusal, read_plan


def main(archive: str) -> int:
    """Run the plan stored next to the launcher's archive, and exit as the script did."""
    plan = read_plan(os.path.dirname(archive))
    task = read_variables()
    limits = {**caller_limits(), **plan.get("limits", {})}
    # Raise the limit on open files, because each task needs three pipes.
    set_limits({"NOFILE": -1, "CORE": 0})
    try:
        with own_folder(plan, task["TMPDIR"], archive) as folder:
            node = Node(plan, task, folder)
            if node.rank:
                from zlayer_native.slurm.launcher.other_node import OtherNode

                code = OtherNode(node).run()
            else:
                code = FirstNode(node, limits).run()
    except Refusal as refusal:
        print(f"sbatch: error: {refusal}", file=sys.stderr)
        return 1
    if code < 0:
        if code != -signal.SIGKILL:
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    return code
