"""Turns changed Python objects into pieces. It encodes only the pieces that have changed."""

import math
from itertools import islice, pairwise
from typing import Any

from pydantic import BaseModel, ValidationError
from pydantic_core import from_json

from zlayer_native.library.replicated.state.alignment import intact_ends, locate
from zlayer_native.library.replicated.state.codec import Codec, reason
from zlayer_native.library.replicated.state.fingerprint import Fingerprint, are_identical
from zlayer_native.library.replicated.state.loading import load_key
from zlayer_native.library.replicated.state.nodes import (
    Branch,
    Child,
    Leaf,
    Member,
    Node,
    Run,
    adopt,
    assemble,
    fingerprints,
)
from zlayer_native.library.replicated.state.pieces import (
    TEXT_BYTES_MAX,
    Kind,
    Split,
    Unstored,
    json_size,
    runs_and_splits,
)
from zlayer_native.library.replicated.state.round_trip import (
    Path,
    RoundTrip,
    Unstorable,
    shared_object,
)
from zlayer_native.library.replicated.state.shape import Shape

#: The size of new runs, which leaves them room to grow.
_RUN_BYTES = TEXT_BYTES_MAX * 3 // 4
#: A shorter run is merged with changed items next to it, and a smaller value is not kept split.
_TEXT_BYTES_MIN = TEXT_BYTES_MAX // 2
#: The key of a list's item, which is replaced by the item as it loads.
_LIST_ITEM = object()


def save(shape: Shape, root: Node) -> Node:
    """Return the node for the changed objects of `root`, with the values that its pieces load as.

    Raises:
        Unstorable: the state would not load back the same. `root` can still be loaded again.
    """
    if isinstance(root, Leaf) and root.fingerprint.is_intact():
        return root
    saver = _Saver()
    node = saver.save(shape, root.value, root, ())
    saver.check_sharing(root)
    return node


class _Saver:
    """One pass over a state."""

    def __init__(self) -> None:
        self._round_trip = RoundTrip()
        #: The fingerprints of the values that were not encoded again.
        self._kept: set[Fingerprint] = set()

    def check_sharing(self, old: Node) -> None:
        """Raise `Unstorable` if a changed value refers to a mutable object of an unchanged one."""
        if not self._kept:
            return
        mutables = self._round_trip.mutables
        suspects = set(mutables)
        for fingerprint in fingerprints(old):
            if fingerprint not in self._kept:
                suspects -= fingerprint.ids
        for fingerprint in self._kept:
            if shared := suspects & fingerprint.ids:
                raise shared_object(mutables[min(shared)])

    def save(self, shape: Shape, value: Any, old: Node | None, path: Path) -> Node:
        """Return the node of a value, which is `old` if the value has not changed."""
        if (
            isinstance(old, Leaf)
            and old.value is value
            and not isinstance(old.piece, Unstored)
            and old.fingerprint.is_intact()
        ):
            self._kept.add(old.fingerprint)
            return old
        kind = shape.kinds.get(type(value))
        if kind == "model" and vars(value).keys() != shape.fields.keys():
            kind = None
        if isinstance(old, Branch) and old.piece.kind == kind:
            return self._branch(shape, old.piece.kind, value, old, path)
        dumped = _dump(shape.codec, value, path)
        if kind is not None and len(dumped) > TEXT_BYTES_MAX:
            return self._branch(shape, kind, value, None, path)
        loaded = _parse(shape.codec, value, dumped, path)
        self._round_trip.check(value, loaded, path)
        return Leaf(shape.codec.encode(loaded, dumped), loaded)

    def _branch(self, shape: Shape, kind: Kind, value: Any, old: Branch | None, path: Path) -> Node:
        self._round_trip.add_mutable(value, path)
        if kind == "model":
            children = self._fields(shape, value, old, path)
        else:
            children = self._items(shape, value, old, path)
        if old is not None and old.value is value and children == old.children:
            return old
        unused_fields = _unused_fields(shape.model, children) if kind == "model" else ()
        piece = Split(kind, tuple(child.piece for child in children), unused_fields)
        if kind != "model" and old is not None and old.value is value:
            adopt(value, old.children, children)
            loaded = value
        else:
            loaded = assemble(kind, type(value), children)
        if _is_small(piece):
            return _Saver().save(shape, loaded, None, path)
        return Branch(piece, loaded, children)

    def _fields(self, shape: Shape, model: Any, old: Branch | None, path: Path) -> list[Child]:
        members = {child.keys[0]: child for child in (old.children if old else [])}
        return [
            self._member(field, name, name, vars(model)[name], members.get(name), (*path, name))
            for name, field in shape.fields.items()
        ]

    def _member(
        self, shape: Shape, name: str, key: Any, value: Any, old: Child | None, path: Path
    ) -> Member:
        node = self.save(shape, value, old.node if isinstance(old, Member) else None, path)
        if isinstance(old, Member) and node is old.node:
            return old
        return Member(name, node.value if key is _LIST_ITEM else key, node)

    def _items(self, shape: Shape, container: Any, old: Branch | None, path: Path) -> list[Child]:
        """Return the children of a list or dictionary: its unchanged runs, and new ones between."""
        before = old.children if old else []
        first, last = intact_ends(container, before)
        self._kept.update(run.fingerprint for run in first + last)
        start = sum(len(run.keys) for run in first)
        stop = len(container) - sum(len(run.keys) for run in last)
        if isinstance(container, list):
            keys = values = container[start:stop]
        else:
            keys = list(islice(container, start, stop))
            values = list(islice(container.values(), start, stop))
        between = before[len(first) : len(before) - len(last)]
        return [*first, *self._span(shape, keys, values, between, path), *last]

    def _span(
        self, shape: Shape, keys: list[Any], values: list[Any], old: list[Child], path: Path
    ) -> list[Child]:
        """Return the children for consecutive items. In a list, `keys` is `values`."""
        is_list = keys is values
        found = []
        for start, child in locate(old, keys, by_identity=is_list):
            stop = start + len(child.keys)
            has_values = is_list or are_identical(values[start:stop], child.values)
            if isinstance(child, Member) or (has_values and child.fingerprint.is_intact()):
                found.append((start, stop, child))

        def pack(start: int, stop: int) -> list[Child]:
            run_keys = None if is_list else keys[start:stop]
            return self._pack(shape, run_keys, values[start:stop], path)

        children: list[Child] = []
        done = 0
        stops = {0, *(stop for _, stop, _ in found)}
        starts = {len(values), *(start for start, _, _ in found)}
        for start, stop, child in found:
            borders_change = start not in stops or stop not in starts
            if isinstance(child, Member):
                key = _LIST_ITEM if is_list else child.keys[0]
                child = self._member(shape.item, child.name, key, values[start], child, path)
            elif borders_change and len(child.piece) < _TEXT_BYTES_MIN:
                continue
            else:
                self._kept.add(child.fingerprint)
            children += [*pack(done, start), child]
            done = stop
        return children + pack(done, len(values))

    def _pack(
        self, shape: Shape, keys: list[Any] | None, values: list[Any], path: Path
    ) -> list[Child]:
        """Encode consecutive items of a dictionary, or of a list if there are no `keys`."""
        if not values:
            return []
        items = values if keys is None else dict(zip(keys, values, strict=True))
        dumped = _dump(shape.codec, items, path)
        if len(dumped) <= TEXT_BYTES_MAX:
            loaded = _parse(shape.codec, items, dumped, path)
            self._round_trip.check_items(items, loaded, path)
            return [Run(shape.codec.encode(loaded, dumped), loaded)]
        if len(values) == 1:
            name, key = ("", _LIST_ITEM) if keys is None else self._key(shape, keys[0], path)
            return [self._member(shape.item, name, key, values[0], None, path)]
        count = min(len(values), math.ceil(len(dumped) / _RUN_BYTES))
        children = []
        for start, stop in pairwise(len(values) * index // count for index in range(count + 1)):
            children += self._pack(shape, keys and keys[start:stop], values[start:stop], path)
        return children

    def _key(self, shape: Shape, key: Any, path: Path) -> tuple[str, Any]:
        """Return the name of a dictionary's `Item`, and the key that it loads as."""
        entry = {key: None}
        dumped = _dump(shape.key_codec, entry, path)
        self._round_trip.check_items(entry, _parse(shape.key_codec, entry, dumped, path), path)
        (name,) = from_json(dumped)
        return name, load_key(shape, name)


def _is_small(split: Split) -> bool:
    # The first long run settles this for a large value, without a pass over all of its runs.
    runs = (each for each in runs_and_splits(split) if isinstance(each, bytes))
    if any(json_size(run) >= _TEXT_BYTES_MIN for run in runs):
        return False
    return json_size(split) < _TEXT_BYTES_MIN


def _dump(codec: Codec, value: Any, path: Path) -> bytes:
    try:
        return codec.dump(value)
    except ValueError as error:
        for name in type(value).model_fields if isinstance(value, BaseModel) else ():
            try:
                codec.dump(value, include={name})
            except ValueError:
                path = (*path, name)
                break
        raise Unstorable(path, f"does not fit its annotation: {reason(error)}") from None


def _parse(codec: Codec, value: Any, dumped: bytes, path: Path) -> Any:
    try:
        return codec.parse(dumped)
    except ValueError as error:
        if isinstance(value, BaseModel) and isinstance(error, ValidationError):
            path = (*path, *map(str, error.errors()[0]["loc"][:1]))
        problem = f"would not load from its JSON ({reason(error)}): correct it or its annotation"
        raise Unstorable(path, problem) from None


def _unused_fields(model: type[BaseModel], members: list[Child]) -> tuple[str, ...]:
    values = {member.keys[0]: member.values[0] for member in members}
    return tuple(
        name
        for name, field in model.model_fields.items()
        if not field.is_required()
        and values[name] == field.get_default(call_default_factory=True, validated_data=values)
    )
