"""`LoadedState`: an instance of a user's class, and the pieces that it was loaded from."""

from collections.abc import Container
from typing import Any

from pydantic import BaseModel

from zlayer_native.library.replicated.state.fingerprint import Fingerprint
from zlayer_native.library.replicated.state.loading import load, load_whole
from zlayer_native.library.replicated.state.nodes import Branch, Member, Node, Run
from zlayer_native.library.replicated.state.pieces import Piece, Unstored, runs_and_splits
from zlayer_native.library.replicated.state.saving import save
from zlayer_native.library.replicated.state.shape import Shape, shape_of


class LoadedState:
    """One instance of an object's state, which shares no mutable object with another.

    Raises:
        ValueError: the class does not fit the piece, or lacks one of its fields.
    """

    def __init__(self, kind: type[BaseModel], piece: Piece | Unstored) -> None:
        self._shape = shape_of(kind)
        self._root = load(self._shape, piece, None, is_dirty=False)

    @property
    def value(self) -> Any:
        """The instance. Every other method may replace it."""
        return self._root.value

    @property
    def piece(self) -> Piece | Unstored:
        """What was last loaded or saved."""
        return self._root.piece

    def load(self, piece: Piece | Unstored) -> None:
        """Go from an unchanged state to another one; raises as the constructor."""
        self._root = load(self._shape, piece, self._root, is_dirty=False)

    def save(self) -> None:
        """Make `piece` that of the changed instance, and the instance what that piece loads as.

        Raises:
            Unstorable: the state would not load back the same. Call `revert` next.
        """
        self._root = save(self._shape, self._root)

    def revert(self) -> None:
        """Undo all changes of the instance."""
        self._root = load(self._shape, self.piece, self._root, is_dirty=True)

    def is_changed(self, *, replaced_by: Piece | Unstored | None = None) -> bool:
        """Whether the instance differs from `piece`.

        Args:
            replaced_by: look only at what loading this piece would discard.
        """
        retained = set(runs_and_splits(replaced_by)) if replaced_by else set()
        return _is_changed(self._shape, self._root, retained)


def _is_changed(shape: Shape, node: Node | Run, retained: Container[object]) -> bool:
    if node.piece in retained:
        return False
    if isinstance(node, Branch):
        return not node.has_same_items() or any(
            _is_changed(shape.child(node.piece.kind, child.name), child.node, retained)
            if isinstance(child, Member)
            else _is_changed(shape, child, retained)
            for child in node.children
        )
    if node.fingerprint.is_intact():
        return False
    # Reading a `cached_property`, for example, changes an object but not the state.
    try:
        if shape.codec.dump(node.value) != shape.codec.dump(load_whole(shape, node.piece)):
            return True
    except ValueError:
        return True
    node.fingerprint = Fingerprint(node.values if isinstance(node, Run) else [node.value])
    return False
