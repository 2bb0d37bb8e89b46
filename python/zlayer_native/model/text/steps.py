"""Describes a step of a replica's preparation."""


def step_text(state: str, detail: str) -> str:
    """Join a state and its detail, as in `fetching: 3 of 9 MiB`.

    A detail that names a step itself, such as `unpacking`, replaces the state.
    """
    if detail.partition(" ")[0].endswith("ing"):
        return detail
    return f"{state}: {detail}" if detail else state
