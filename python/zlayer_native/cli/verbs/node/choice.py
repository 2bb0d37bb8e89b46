"""Selects the nodes of a `zlayerd node` command, and reports the result for each.

Nodes are given by name, or selected by labels and states. If one node can't be changed, its error
is printed and the others are still changed.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Annotated, Any

import typer

from zlayer_native.cli import output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import Directory, State, list_nodes
from zlayer_native.errors import ApiError
from zlayer_native.system.processes import exits
lazy from zlayer_native.client.generated.documents import ClientView, Node

#: A node or a client.

#: Refusals that are not about one node.
_COMMON = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.TOO_MANY_REQUESTS)
#: Maximum number of nodes that a message lists.
_NAMED_MAX = 10

Nodes = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="NODE",
        autocompletion=suggestions.nodes,
        help="IDs or unique names of nodes. Alternatively, use --selector or --state.",
    ),
]
Selector = Annotated[
    list[str] | None,
    typer.Option(
        "--selector",
        "-l",
        metavar="SELECTOR",
        help="Only nodes that match this label selector, such as 'gpu=a100,zone in"
        " (eu-1,eu-2),!spot'. Repeatable; all selectors must match.",
    ),
]
States = Annotated[
    list[str] | None,
    typer.Option(
        "--state",
        "--status",
        metavar="STATE",
        autocompletion=suggestions.states,
        help=f"Only nodes in this state: {', '.join(State)}; repeatable or comma-separated.",
    ),
]


def listed(words: Iterable[str] | None) -> list[str]:
    """Return the items of arguments that may be lists with commas."""
    return [item for word in words or () for item in word.split(",") if item]


def split(words: Sequence[str], mark: str) -> tuple[Sequence[str], Sequence[str]]:
    """Split arguments into nodes and values. The values begin at the first word with `mark`."""
    count = next((index for index, word in enumerate(words) if mark in word), len(words))
    return words[:count], words[count:]


def selector_of(values: Iterable[str] | None) -> str:
    """Return one selector for all that were given."""
    return ",".join(value for value in values or () if value.strip())


def states_of(values: Iterable[str] | None) -> list[str]:
    """Return the names of states, in any case, as the API has them.

    Raises:
        typer.BadParameter: there is no such state.
    """
    known = {state.lower(): state.value for state in State}
    for value in (states := listed(values)):
        if value.lower() not in known:
            expected = f"{value!r} is not one of {', '.join(State)}"
            raise typer.BadParameter(expected, param_hint="--state")
    return [known[value.lower()] for value in states]


@dataclass
class Found[Identity: "Node | ClientView"]:
    """The nodes that a command acts on, and the errors for those that it can't act on.

    Attributes:
        nodes: documents of the API.
        is_one: whether a single node was named: its error is the command's.
        errors: each was printed to standard error when it happened.
    """

    is_one: bool
    nodes: list[Identity] = field(default_factory=list)
    errors: list[ApiError] = field(default_factory=list)

    def fail(self, error: ApiError, node: Identity | None = None) -> None:
        """Print the error for one node, so that the command can continue with the others.

        Raises:
            ApiError: there are no other nodes, or the error affects all nodes.
        """
        if self.is_one or _affects_all_nodes(error):
            raise error
        output.note(f"error: {id_and_name(node)}: {error}" if node else f"error: {error}")
        self.errors.append(error)

    def check(self) -> None:
        """Exit if any node had an error: with the errors' exit code, or 1 if their codes differ.

        Raises:
            typer.Exit: there was one.
        """
        for hint in dict.fromkeys(error.hint for error in self.errors if error.hint):
            output.note(f"hint: {hint}")
        codes = {exits.code_of(error) for error in self.errors}
        if codes:
            raise typer.Exit(codes.pop() if len(codes) == 1 else exits.ERROR)


class NodeChoice:
    """Nodes that a command line names or selects.

    Raises:
        typer.BadParameter: it does neither, or both.
    """

    def __init__(
        self,
        names: Iterable[str] | None,
        selector: Sequence[str] | None,
        states: Sequence[str] | None,
    ) -> None:
        self._names = listed(names)
        self._selector = selector_of(selector)
        #: States that were asked for.
        self.states = states_of(states)
        if selector and not self._selector:
            raise typer.BadParameter(
                "an empty selector would select all nodes", param_hint="--selector"
            )
        if bool(self._names) == bool(self._selector or self.states):
            raise typer.BadParameter(
                "expected nodes by ID or name, or a filter (--state, --selector), but not both"
            )

    def find(self, api: Api, *, fresh: bool = True) -> Found[Node]:
        """Find the nodes without duplicates, and print an error for each unknown name.

        Args:
            api: the API.
            fresh: make a linearizable read, which needs a leader.

        Raises:
            ApiError: a single one was named and is not there, or no server can say it.
        """
        if self._names:
            return self.find_named(Directory(api).node)
        page = list_nodes(api, selector=self._selector, states=self.states, fresh=fresh)
        return Found(is_one=False, nodes=page["items"])

    def find_with_clients(self, api: Api) -> Found[Node | ClientView]:
        """Like `find`, but a name may also be that of a client."""
        if self._names:
            return self.find_named(Directory(api).identity)
        return Found(is_one=False, nodes=[*self.find(api).nodes])

    def find_named[Identity: Node | ClientView](
        self, look_up: Callable[[str], Identity]
    ) -> Found[Identity]:
        """Look up each name that was given; raises as `find`."""
        selection: Found[Identity] = Found(is_one=len(self._names) == 1)
        nodes = {}
        for name in self._names:
            try:
                node = look_up(name)
                nodes[node["id"]] = node
            except ApiError as error:
                selection.fail(error)
        selection.nodes += nodes.values()
        return selection


def change_each[Identity: "Node | ClientView"](
    selection: Found[Identity],
    output_format: Format,
    change: Callable[[Identity], tuple[Any, str]],
    *,
    verb: str = "change",
    as_list: bool = False,
) -> Found[Identity]:
    """Change the nodes one at a time, and print each result.

    Args:
        selection: the nodes to change. Errors from looking them up are copied to the result.
        output_format: the wanted format.
        change: changes a node; returns the API's response and a message.
        verb: what is done, for the remark that there is no node.
        as_list: the document has the list `items` also where a single node was named.

    Returns:
        The nodes that were changed.

    Raises:
        ApiError: the only one could not be changed, or no node could any more: a note names those
            that were not tried.
    """
    changed: Found[Identity] = Found(selection.is_one, errors=selection.errors)
    answers = []
    end: ApiError | None = None
    for index, node in enumerate(selection.nodes):
        try:
            response, message = change(node)
        except ApiError as error:
            if not selection.is_one and _affects_all_nodes(error):
                remaining = named(selection.nodes[index + 1 :]) or "none"
                error.add_note(f"stopped at {id_and_name(node)}; not tried: {remaining}")
                end = error
                break
            changed.fail(error, node)
            continue
        changed.nodes.append(node)
        answers.append(response)
        if not output.is_document(output_format):
            output.outcome(output_format, response, node["id"], message)
    if output.is_document(output_format):
        listing = {"items": answers} if as_list or not selection.is_one else {}
        output.document(output_format, {**answers[0], **listing} if selection.is_one else listing)
    elif not selection.nodes and not selection.errors:
        output.note(f"no nodes to {verb}")
    if end is not None:
        raise end
    return changed


def id_and_name(node: Node | ClientView) -> str:
    """Name a node in a message."""
    return f"{node['id']} ({node['name']})"


def named[Identity: "Node | ClientView"](
    nodes: Sequence[Identity], name: Callable[[Identity], str] = id_and_name
) -> str:
    """Format a list of nodes for a message, truncated if it is long."""
    more = [f"and {len(nodes) - _NAMED_MAX} more"] if len(nodes) > _NAMED_MAX else []
    return ", ".join([*map(name, nodes[:_NAMED_MAX]), *more])


def _affects_all_nodes(error: ApiError) -> bool:
    """Whether the error would affect every node: no server, no leader, or no permission."""
    is_refusal = HTTPStatus.BAD_REQUEST <= error.status < HTTPStatus.INTERNAL_SERVER_ERROR
    return not is_refusal or error.status in _COMMON
