"""Names of earlier releases at the top of the package. They stay for good, and are not documented.

Each package that has such names keeps them in its own module `compat`, which is loaded when one of
them is first used.
"""

from __future__ import annotations

#: Old name, and the current one.
RENAMED = {
    "ClusterConfig": "ClusterMode",
    "Entry": "KeyValue",
    "EventsLost": "EventsCompacted",
    "Term": "Leadership",
}
