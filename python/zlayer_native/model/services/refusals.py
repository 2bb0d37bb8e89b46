"""Reasons to refuse a valid service or job, because running it would lose or leak something.

The servers check them whenever a declaration is applied, and never when a stored one is read,
restarted or rolled back. A rule yields the offending key and a reason that names the fix.
"""

from collections.abc import Iterator

from zlayer_native.errors import InvalidRequest
from zlayer_native.model.workload.plaintext import plaintext_refusals
from zlayer_native.model.workload.private_parts import masked_keys
from zlayer_native.model.workload.variables import (
    port_variable,
    referenced_variables,
    unresolved_references,
)
from zlayer_native.model.workload.workload import Workload

#: Reasons that an error spells out. The API cuts long messages.
_SHOWN_MAX = 2
#: Prefixes of variables that bundlers read only while they build.
_BUNDLED = ("VITE_", "NEXT_PUBLIC_", "REACT_APP_", "VUE_APP_", "GATSBY_")


def refusals(workload: Workload) -> list[tuple[str, str]]:
    """Return each key for which a service or job is refused, with the reason."""
    return [
        *_masked_values(workload),
        *plaintext_refusals(workload),
        *_unenforced_read_only(workload),
        *_ambiguous_ports(workload),
        *_variables_missing_from_build(workload),
        *dict.fromkeys(unresolved_references(workload)),
    ]


def check_refusals(workload: Workload) -> None:
    """Raise an `InvalidRequest` with the reasons to refuse a service or job, if there are any."""
    if found := refusals(workload):
        text = "; ".join(map(": ".join, found[:_SHOWN_MAX]))
        if others := ", ".join(key for key, _ in found[_SHOWN_MAX:]):
            text += f"; also refused: {others}"
        error = InvalidRequest(text, code="invalid")
        error.field = found[0][0]
        raise error


def _masked_values(workload: Workload) -> Iterator[tuple[str, str]]:
    for key in masked_keys(workload.model_dump(mode="json", exclude_unset=True))[:1]:
        reason = "this is a placeholder for a value that your token may not read"
        yield key, f"{reason}: get the declaration with a token of scope operate"


def _unenforced_read_only(workload: Workload) -> Iterator[tuple[str, str]]:
    for name, volume in workload.volumes.items():
        if volume.read_only and not (workload.image or workload.sandbox):
            reason = "only a container can be kept from writing to a volume"
            yield f"volumes.{name}.read_only", f"{reason}: add `sandbox: true`, or remove this key"


def _ambiguous_ports(workload: Workload) -> Iterator[tuple[str, str]]:
    names: dict[str, str] = {}
    for name in workload.ports:
        if (other := names.setdefault(variable := port_variable(name), name)) != name:
            yield f"ports.{name}", f"the port {other} sets the variable {variable} too: rename one"


def _variables_missing_from_build(workload: Workload) -> Iterator[tuple[str, str]]:
    if not workload.build:
        return
    declared = {*workload.env, *workload.env_from_secret}
    for name in sorted(declared - referenced_variables(workload.build)):
        if name.startswith(_BUNDLED):
            reason = f"a bundler needs {name}, but a build gets only the variables that it names"
            yield "build", f"{reason}: write [sh, -c, '{name}=${name} …']"
