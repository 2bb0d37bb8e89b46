"""Checks the text that `/metrics` returns."""

from collections import Counter


def duplicates(text: str) -> list[str]:
    """Series and types that are there twice, which a scraper refuses."""
    lines = [line for line in text.splitlines() if line]
    types = [" ".join(line.split()[1:3]) for line in lines if line.startswith("# TYPE")]
    series = [line.rsplit(" ", 1)[0] for line in lines if not line.startswith("#")]
    return [name for name, count in Counter(types + series).items() if count > 1]
