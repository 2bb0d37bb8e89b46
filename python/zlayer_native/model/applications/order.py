"""The order in which the services and jobs of an application are applied."""

from __future__ import annotations

from collections.abc import Mapping, Sequence


class Cycle(ValueError):
    """Needs that lead back to where they begin. `names` has that one at both ends."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__(f"a cycle: {' needs '.join(names)}; remove one of these")
        self.names = names


def in_order(needs: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the names, each after its needs, and otherwise as given, which `graphlib` can't do.

    Raises:
        Cycle: there is no such order.
    """
    done: dict[str, None] = {}
    for first, wanted in needs.items():
        path = {first: iter(wanted)}
        while path:
            name = next(path[next(reversed(path))], None)
            if name is None:
                done[path.popitem()[0]] = None
            elif name in path:
                raise Cycle([*path, name][[*path].index(name) :])
            elif name in needs and name not in done:
                path[name] = iter(needs[name])
    return [*done]
