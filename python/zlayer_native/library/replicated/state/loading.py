"""Turns pieces into Python objects. It parses only the pieces that are not loaded yet."""

import copy
from collections import defaultdict
from typing import Any

from pydantic_core import to_json

from zlayer_native.library.replicated.state.nodes import (
    Branch,
    Child,
    Leaf,
    Member,
    Node,
    Run,
    assemble,
    patch,
)
from zlayer_native.library.replicated.state.pieces import (
    Item,
    Piece,
    Split,
    Unstored,
    joined_json,
    read_text,
)
from zlayer_native.library.replicated.state.shape import Shape


def load(shape: Shape, piece: Piece | Unstored, old: Node | None, *, is_dirty: bool) -> Node:
    """Return the node of a piece. It takes over objects from `old`, which is unusable afterwards.

    Args:
        shape: the type of the value.
        piece: what to load.
        old: an earlier version of the value, if there is one.
        is_dirty: whether the objects of `old` may have been changed since they were loaded.

    Raises:
        ValueError: the type does not fit the piece, or lacks one of its fields.
    """
    if (
        old is not None
        and old.piece == piece
        and (not is_dirty or (isinstance(old, Leaf) and old.fingerprint.is_intact()))
    ):
        return old
    if not isinstance(piece, Split) or piece.kind not in shape.kinds.values():
        return Leaf(piece, load_whole(shape, piece))
    previous = old if isinstance(old, Branch) and old.piece.kind == piece.kind else None
    children = _load_children(shape, piece, previous, is_dirty=is_dirty)
    if piece.kind == "model":
        children = _complete_fields(shape, children)
        return Branch(piece, assemble("model", shape.model, children), children)
    if previous is not None and not is_dirty:
        return Branch(piece, patch(previous.value, previous.children, children), children)
    return Branch(piece, assemble(piece.kind, None, children), children)


def load_whole(shape: Shape, piece: Piece | Unstored) -> Any:
    """Return a new value for a piece or a run; raises as `load`."""
    if isinstance(piece, Unstored):
        return copy.deepcopy(piece.value)
    if isinstance(piece, Split):  # The writer's class could split the value, and this one can't.
        return shape.codec.decode(joined_json(piece), ())
    return shape.codec.decode(*read_text(piece))


def load_key(shape: Shape, name: str) -> Any:
    """Return the key of a dictionary's `Item`."""
    (key,) = shape.key_codec.parse(to_json({name: None}))
    return key


def _load_children(
    shape: Shape, split: Split, old: Branch | None, *, is_dirty: bool
) -> list[Child]:
    # The old children by their piece, or else by their name: a changed member reuses its runs.
    wanted = set(split.children)
    reusable: dict[Any, list[Any]] = defaultdict(list)
    for child in reversed(old.children if old else []):
        piece = child.piece if isinstance(child, Run) else (child.name, child.node.piece)
        reusable[piece if isinstance(child, Run) or piece in wanted else child.name].append(child)

    children: list[Child] = []
    for stored in split.children:
        if isinstance(stored, bytes):
            run = reusable[stored].pop() if reusable[stored] else None
            if run is None or (is_dirty and not run.fingerprint.is_intact()):
                run = Run(stored, load_whole(shape, stored))
            children.append(run)
        elif split.kind != "model" or stored.name in shape.fields:
            candidates = reusable[stored] or reusable[stored.name]
            member = candidates.pop() if candidates else None
            children.append(_load_member(shape, split, stored, member, is_dirty=is_dirty))
        elif stored.name not in split.unused_fields:
            raise ValueError(f"the field `{stored.name}` is unknown")
    return children


def _load_member(
    shape: Shape, split: Split, item: Item, old: Member | None, *, is_dirty: bool
) -> Member:
    child_shape = shape.child(split.kind, item.name)
    node = load(child_shape, item.piece, old.node if old else None, is_dirty=is_dirty)
    if old is not None and node is old.node:
        return old
    if split.kind == "list":
        return Member(item.name, node.value, node)
    return Member(
        item.name, load_key(shape, item.name) if split.kind == "dict" else item.name, node
    )


def _complete_fields(shape: Shape, stored: list[Child]) -> list[Child]:
    """Return a model's fields in their order, with defaults for those that are not stored."""
    members = {member.keys[0]: member for member in stored}
    for name, field in shape.model.model_fields.items():
        if name not in members:
            if field.is_required():
                raise ValueError(f"the field `{name}` is missing, and has no default")
            known = {key: member.values[0] for key, member in members.items()}
            default = Unstored(field.get_default(call_default_factory=True, validated_data=known))
            members[name] = Member(name, name, Leaf(default, copy.deepcopy(default.value)))
    return [members[name] for name in shape.fields]
