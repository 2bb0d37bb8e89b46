"""The size limit of a release, which is checked before the core sees it."""

#: Maximum services and jobs in one release; the same limit as in the core.
PARTS_MAX = 100
