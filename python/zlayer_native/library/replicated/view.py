"""The instance of an open object that the program reads. Commands never run on it."""

from zlayer_native.errors import CopyDiverged
from zlayer_native.library.replicated.model import Replicated, show_error, show_state
from zlayer_native.library.replicated.state.loaded import LoadedState
from zlayer_native.library.replicated.state.pieces import Piece, Unstored


class View:
    """Shows the stored state in `instance`, and notices if the program changes it."""

    def __init__(self, name: str, instance: Replicated, initial: Piece | Unstored) -> None:
        self._name = name
        self._instance = instance
        self._state = LoadedState(type(instance), initial)
        #: Reports a change that was undone, but not raised yet.
        self._divergence: CopyDiverged | None = None
        self._has_stopped = False
        show_state(instance, self._state.value)

    def show(self, piece: Piece | Unstored) -> None:
        """Show another state; raises as `LoadedState.load`."""
        if self._state.is_changed(replaced_by=piece):
            self._undo_changes()
        self._state.load(piece)
        show_state(self._instance, self._state.value)

    def stop(self, error: Exception) -> None:
        """Make the fields raise an error from now on."""
        self._has_stopped = True
        show_error(self._instance, error)

    def check_unchanged(self) -> None:
        """Undo the program's changes of the instance, if there are any.

        Raises:
            CopyDiverged: there were changes since the last check.
        """
        if self._state.is_changed():
            self._undo_changes()
        divergence, self._divergence = self._divergence, None
        if divergence is not None:
            raise divergence

    def _undo_changes(self) -> None:
        changed = self._state.value
        self._state = LoadedState(type(self._instance), self._state.piece)
        if not self._has_stopped:
            show_state(self._instance, self._state.value)
        stored = vars(self._state.value)
        names = (name for name, value in vars(changed).items() if repr(value) != repr(stored[name]))
        place = next((f"the field `{name}`" for name in names), "a field")
        self._divergence = CopyDiverged(
            f"this process has changed {place} of {self._name} outside a command. The change was"
            " not stored, and is undone: make it in a method of"
            f" {type(self._instance).__name__} that is marked with `@command`"
        )
