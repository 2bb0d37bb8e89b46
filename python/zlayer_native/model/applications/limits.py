"""The limit of a release that is checked before the core sees it."""

#: Services and jobs of one release; the core has the same number.
PARTS_MAX = 100
