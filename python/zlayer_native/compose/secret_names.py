"""Names secrets so that an edit of the Compose file does not give a name to another service.

A name that two services want for different values goes to neither, whichever comes first in the
file. Such a conflict shows only after the name has been used, so the project is converted again.
The same goes for a name that `secret_lock` has recorded for another service.
"""

import itertools
import zlib
from collections.abc import Iterator, Set
from typing import NamedTuple

from zlayer_native.compose.draft import free_name


class Claim(NamedTuple):
    """A place in the Compose file that a secret can be named after."""

    service: str
    #: The name of the variable or file.
    label: str
    #: The label is a key of the service's `environment`.
    is_key: bool = False
    #: The label is a variable of the whole project, such as one in `.env`.
    is_variable: bool = False


class SecretNames:
    """The names of one conversion, which uses none of the `avoided` names."""

    def __init__(self, project: str, avoided: Set[str] = frozenset()) -> None:
        self._prefix = _dashed(project)
        self._avoided = avoided
        self._holders: dict[str, Claim] = {}
        #: (name, service) for each name that a service wanted, and that was taken.
        self._denied: set[tuple[str, str]] = set()
        #: The same for names that a service did not need, because an equal secret had another.
        self._waived: set[tuple[str, str]] = set()

    def new(self, claim: Claim) -> str:
        """Return the name of a new secret."""
        candidates = self._candidates(claim)
        while (name := next(candidates)) in self._holders or name in self._avoided:
            self._denied.add((name, claim.service))
        self._holders[name] = claim
        return name

    def share(self, name: str, claim: Claim) -> None:
        """Record that a service uses an existing secret. It may once have had its own."""
        if (own_name := next(self._candidates(claim))) != name:
            self._waived.add((own_name, claim.service))

    def contested(self) -> set[str]:
        """Return the names that were given to one service, and that another could have had."""
        return {
            name
            for name, service in self._denied | self._waived
            if (holder := self._holders.get(name)) and holder.service != service
            if (name, service) in self._denied or not holder.is_variable
        }

    def _candidates(self, claim: Claim) -> Iterator[str]:
        label = _dashed(claim.label).removeprefix(f"{self._prefix}-")
        yield (stem := self._name(label))
        if claim.is_key or stem in self._avoided:
            yield (stem := self._name(claim.service, label))
        if stem in self._avoided:  # For example, the service's name was cut off.
            yield (
                stem := self._name(
                    claim.service, label, f"{zlib.crc32(claim.service.encode()):08x}"
                )
            )
        yield from (f"{stem}-{number}" for number in itertools.count(2))

    def _name(self, *parts: str) -> str:
        return free_name(_dashed("-".join([self._prefix, *parts])), ())


def _dashed(name: str) -> str:
    return name.lower().replace("_", "-")
