"""Runs a replica while one step of its isolation fails."""

from typing import Any

from tests.unit.replicas.isolation.node import Node
from tests.unit.replicas.isolation.steps import Steps


def has_worked(node: Node, fence: int) -> bool:
    if "lane" in node.assigned[fence]:
        return node.end_of(fence) == "succeeded"
    return node.is_healthy(fence)


def says_why(node: Node, fence: int, fault: str) -> bool:
    if fault == "raises":
        return "Planted: odd" in f"{node.detail(fence)}{node.end_of(fence)}"
    state = node.status(fence).get("state")
    return node.detail(fence).startswith("still ") or state in ("fetching", "installing")


async def sound_life(node: Node, steps: Steps, kind: dict[str, Any]) -> list[tuple[str, str]]:
    steps.follow(fence := node.add(**kind))
    await node.so(lambda: has_worked(node, fence))
    await node.cancel(fence)
    await node.check_others()
    return [*steps.seen]


async def faulty_life(node: Node, steps: Steps, fault: str) -> None:
    fence = steps.fence
    await node.so(
        lambda: has_worked(node, fence) or (steps.is_hit and says_why(node, fence, fault))
    )
    if is_checked := steps.is_hit:
        await node.check_others()
    node.remove(fence)
    # Once the guard may have it, it is listed until its stop and the storing of its files are done.
    may_stay = ("guard.GuardClient.start", "coroutine") in steps.seen
    await node.so(
        lambda: (
            node.status(fence).get("state", "ended") == "ended"
            or (may_stay and steps.is_hit and says_why(node, fence, fault))
        )
    )
    if node.status(fence) or not is_checked:
        await node.check_others()
    steps.release()
    await node.so(lambda: not node.status(fence))


async def try_step(
    node: Node, steps: Steps, kind: dict[str, Any], step: tuple[str, str], fault: str
) -> bool:
    """Returns whether the replica has come to that step."""
    steps.follow(node.add(**kind), step, fault)
    try:
        await faulty_life(node, steps, fault)
    except AssertionError as error:
        error.add_note(f"while {step} {fault}")
        raise
    finally:
        steps.release()
    return steps.is_hit
