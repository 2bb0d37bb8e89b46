"""A loaded state: a tree that links each stored piece to its Python objects."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice, takewhile
from operator import is_not
from typing import Any

from zlayer_native.library.replicated.state.fingerprint import Fingerprint
from zlayer_native.library.replicated.state.pieces import Item, Kind, Piece, Split, Unstored


class Leaf:
    """A value that is loaded and stored as a whole."""

    def __init__(self, piece: Piece | Unstored, value: Any) -> None:
        self.piece = piece
        self.value = value
        self.fingerprint = Fingerprint([value])


class Run:
    """Consecutive items of a split list or dictionary, in a collection of their own."""

    def __init__(self, piece: bytes, value: Any) -> None:
        self.piece = piece
        self.value = value
        self.keys, self.values = keys_and_values(value)
        self.fingerprint = Fingerprint(self.values)


class Member:
    """A field of a split model, or a large item of a split list or dictionary.

    Args:
        name: see `Item.name`.
        key: its key in the dictionary, or the field's name; the item itself in a list.
        node: its value.
    """

    def __init__(self, name: str, key: Any, node: Node) -> None:
        self.name = name
        self.node = node
        self.keys = [key]
        self.values = [node.value]

    @property
    def piece(self) -> Item:
        """The stored form; `node` must have one."""
        if isinstance(self.node.piece, Unstored):
            raise TypeError(f"{self.name} has not been encoded")
        return Item(self.name, self.node.piece)


class Branch:
    """A split model, dictionary or list."""

    def __init__(self, piece: Split, value: Any, children: list[Child]) -> None:
        self.piece = piece
        self.value = value
        self.children = children

    def has_same_items(self) -> bool:
        """Whether the value still has the items of the children. It does not look into them."""
        items = vars(self.value) if self.piece.kind == "model" else self.value
        if len(items) != sum(len(child.values) for child in self.children):
            return False
        return all(are_in_place(items, self.children))


type Node = Leaf | Branch
type Child = Run | Member


def keys_and_values(container: Any) -> tuple[list[Any], list[Any]]:
    """Return the keys and values of a dictionary. A list's items are their own keys."""
    if isinstance(container, list):
        return container, container
    return list(container), list(container.values())


def are_in_place(
    container: Any, children: Iterable[Child], order: Callable[[Any], Iterator[Any]] = iter
) -> Iterator[bool]:
    """Yield whether each child has the next items of a list or dictionary, until one does not.

    The time goes into loading the items from memory, so this makes one pass and no large copy.

    Args:
        container: has at least as many items as the children that are asked for.
        children: in the given order.
        order: `iter` to begin with the first item, or `reversed` to begin with the last.
    """
    is_list = isinstance(container, list)
    keys = order(container)
    values = keys if is_list else order(container.values())
    for child in children:
        if not is_list:
            own_keys = child.keys if order is iter else child.keys[::-1]
            if list(islice(keys, len(own_keys))) != own_keys:
                break
        if any(map(is_not, order(child.values), values, strict=False)):
            break
        yield True
    else:
        return
    yield False


def fingerprints(node: Node | Run) -> Iterator[Fingerprint]:
    """Yield the fingerprints in and below a node."""
    if isinstance(node, Branch):
        for child in node.children:
            yield from fingerprints(child.node if isinstance(child, Member) else child)
    else:
        yield node.fingerprint


def assemble(kind: Kind, model: Any, children: Sequence[Child]) -> Any:
    """Return a new list, dictionary or instance of `model` with the items of `children`."""
    if kind == "list":
        items: list[Any] = []
        for child in children:
            items += child.values
        return items
    mapping: dict[Any, Any] = {}
    _update(mapping, children)
    if kind == "dict":
        return mapping
    instance = model.__new__(model)
    instance.__setstate__(
        {
            "__dict__": mapping,
            "__pydantic_fields_set__": set(mapping),
            "__pydantic_extra__": None,
            "__pydantic_private__": None,
        }
    )
    return instance


def patch(container: Any, old: Sequence[Child], new: Sequence[Child]) -> Any:
    """Turn a list or dictionary with the items of `old` into one with the items of `new`.

    This touches only the items that differ. If their order has changed, it returns a new container.
    """
    shared = set(old).intersection(new)
    if isinstance(container, dict):
        return _patch_dict(container, old, new, shared)
    if [each for each in old if each in shared] != [each for each in new if each in shared]:
        return assemble("list", None, new)
    remaining = iter(old)
    start = 0
    added: list[Any] = []
    for child in new:
        if child in shared:
            removed = sum(len(each.values) for each in takewhile(partial(is_not, child), remaining))
            container[start : start + removed] = added
            start += len(added) + len(child.values)
            added = []
        else:
            added += child.values
    container[start:] = added
    return container


def adopt(container: Any, old: Sequence[Child], new: Sequence[Child]) -> None:
    """Replace the changed items of a list or dictionary by what `new` has loaded for them."""
    shared = set(old)
    if isinstance(container, dict):
        _update(container, [child for child in new if child not in shared])
        return
    start = 0
    for child in new:
        if child not in shared:
            container[start : start + len(child.values)] = child.values
        start += len(child.values)


def _patch_dict(
    mapping: dict[Any, Any], old: Sequence[Child], new: Sequence[Child], shared: set[Child]
) -> Any:
    def outline(children: Sequence[Child]) -> list[Any]:
        """Return the keys in their order, with each shared child standing in for its keys."""
        return [*chain.from_iterable([each] if each in shared else each.keys for each in children)]

    before = outline(old)
    after = outline(new)
    remaining = set(after)
    kept = [key for key in before if key in remaining]
    if after[: len(kept)] != kept:
        return assemble("dict", None, new)
    for key in before:
        if key not in remaining:
            del mapping[key]
    adopt(mapping, old, new)
    return mapping


def _update(mapping: dict[Any, Any], children: Sequence[Child]) -> None:
    for child in children:
        mapping.update(child.value if isinstance(child, Run) else {child.keys[0]: child.node.value})
