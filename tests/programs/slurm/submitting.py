"""Submits scripts with `sbatch`."""

from tests.cluster.projects.team import Person


def submitted(person: Person, *words: str, **env: str) -> str:
    code, printed = person.cli("sbatch", "--parsable", *words, **env)
    assert code == 0, printed
    return printed.split()[0]
