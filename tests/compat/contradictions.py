"""Where two releases contradict each other, the later one holds. Nothing else is excused."""

from __future__ import annotations

#: By the earlier release: a pattern for its facts, and the reason.
CONTRADICTIONS: dict[str, dict[str, str]] = {
    "2d6d296": {
        r"python zlayer_native(\.cluster)?\.Cluster\.leader :: is awaited": (
            "274068e made it a plain call. A leader that it returns can be awaited; None can't."
        ),
        r"cli node ls --status :: takes (Draining|Left|Ready|Suspect|Unreachable)": (
            "274068e declares free text, not choices. These words still work: the tour uses one."
        ),
        r"python zlayer_native\.config\.Resolved (!! requires what|:: argument 2 is _layer)": (
            "274068e changed the constructor. It needs a private type: programs call `resolve`."
        ),
    },
}
