"""The order in which the services and jobs of an application are applied."""

from collections.abc import Mapping, Sequence


class Cycle(ValueError):
    """A cycle of needs. `names` starts and ends with the same name."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__(f"a cycle: {' needs '.join(names)}; remove one of these")
        self.names = names


def in_order(needs: Mapping[str, Sequence[str]]) -> list[str]:
    """Sort the names topologically, otherwise keeping their order, which `graphlib` can't do.

    Raises:
        Cycle: the needs form a cycle.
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
