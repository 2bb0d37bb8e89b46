"""Slurm's partitions, features, types of GPU and node names, as keys of a job."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from zlayer_native.client.slurm.arguments import Given, quoted
from zlayer_native.client.slurm.request import Request

_PARTITION = "partition"
#: Labels that name a node's GPUs: the one that the cluster sets, and the one that people do.
_GPU_LABELS = ("zlayer.io/gpu-model", "gpu")
#: Values that a message lists.
_LISTED_MAX = 10

Nodes = Sequence[Mapping[str, Any]]


def depends_on_nodes(request: Request) -> bool:
    """Return whether `placement` needs the list of nodes."""
    return bool(request.gpu_type or request.given.keys() & {_PARTITION, "constraint", "nodelist"})


def placement(request: Request, nodes: Nodes) -> dict[str, Any]:
    """Return `select` and `place`; add to the request's notes if its partition is ignored.

    Raises:
        ConfigError: no node has what an option names.
    """
    labels: dict[str, set[str]] = {}
    for node in nodes:
        for key, value in node["labels"].items():
            labels.setdefault(key, set()).add(value)
    given = {name: one for name, one in request.given.items() if one.value}
    rules = []
    if partition := given.get(_PARTITION):
        if _PARTITION in labels:
            rules.append(_partition(partition, labels[_PARTITION]))
        else:
            request.notes.append(partition.about(" is ignored: no node has the label partition"))
    if constraint := given.get("constraint"):
        rules += _features(constraint, labels)
    if request.gpu_type:
        rules.append(_gpu_type(request.gpu_type, labels))
    place = {"node": _node(given["nodelist"], nodes)} if "nodelist" in given else {}
    return {"select": ",".join(rules) or None, "place": place}


def _any_of(key: str, values: Iterable[str]) -> str:
    return f"{key} in ({','.join(sorted(values))})"


def _listed(values: Iterable[str]) -> str:
    names = sorted(values)
    return ", ".join(names[:_LISTED_MAX]) + (", …" if names[_LISTED_MAX:] else "") or "none"


def _partition(given: Given, known: set[str]) -> str:
    if not (found := known & {*given.value.split(",")}):
        raise given.error(f"there is no partition {quoted(given.value)}, only {_listed(known)}")
    return _any_of(_PARTITION, found)


def _features(given: Given, labels: Mapping[str, set[str]]) -> list[str]:
    text = given.value.strip("[]")
    if re.search(r"[^\w.&,|-]", text) or ("|" in text and re.search("[&,]", text)):
        raise given.error(f"expected features joined by & or by |, got {quoted(given.value)}")
    return [_feature(given, term.split("|"), labels) for term in re.split("[&,]", text)]


def _feature(given: Given, names: list[str], labels: Mapping[str, set[str]]) -> str:
    """Return the rule for nodes that have one of these features."""
    rules = [name for name in names if name in labels]
    if len(names) > 1 or not rules:
        rules += [_any_of(key, found) for key, all_ in labels.items() if (found := all_ & {*names})]
    wanted = quoted("|".join(names))
    if not rules:
        raise given.error(f"no node has a label with the key or the value {wanted}")
    if len(rules) > 1:
        raise given.error(f"{wanted} matches several labels ({'; '.join(rules)}); name one feature")
    return rules[0]


def _gpu_type(given: Given, labels: Mapping[str, set[str]]) -> str:
    for key in _GPU_LABELS:
        if found := [model for model in labels.get(key, ()) if _is_of_type(model, given.value)]:
            return _any_of(key, found)
    known = _listed(model for key in _GPU_LABELS for model in labels.get(key, ()))
    raise given.error(f"no node has GPUs of the type {given.value}; the nodes' types are: {known}")


def _is_of_type(model: str, wanted: str) -> bool:
    """`a100_80gb` is `A100-SXM4-80GB`, and `rtx3090` is `GeForce-RTX-3090`; `a10` is neither."""
    words = re.findall("[a-z0-9]+", model.lower())
    runs = {"".join(words[at:end]) for end in range(len(words) + 1) for at in range(end)}
    return {*re.findall("[a-z0-9]+", wanted.lower())} - {"nvidia"} <= runs


def _node(given: Given, nodes: Nodes) -> int:
    if re.search(r"[,\[]", given.value):
        raise given.error(f"a script runs on one node, got {quoted(given.value)}")
    found = [int(node["id"]) for node in nodes if node["name"] == given.value]
    if len(found) != 1:
        raise given.error(f"{len(found) or 'no'} nodes have the name {quoted(given.value)}")
    return found[0]
