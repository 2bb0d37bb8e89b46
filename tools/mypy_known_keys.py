"""A mypy plugin that rejects `.get("key")` for a key that a `TypedDict` lacks.

mypy checks `response["key"]`, but accepts any key in `get`, so a misspelt field would read as
absent. For a union, one of its members has to declare the key.
"""

from collections.abc import Callable
from typing import cast

from mypy.checker import TypeChecker
from mypy.errorcodes import ErrorCode
from mypy.nodes import CallExpr, Expression, MemberExpr
from mypy.plugin import MethodContext, Plugin
from mypy.plugins.common import try_getting_str_literals
from mypy.plugins.default import typed_dict_get_callback
from mypy.types import NoneType, Type, TypedDictType, flatten_nested_unions, get_proper_types

UNKNOWN_KEY = ErrorCode(
    "unknown-key", "Check the keys that are looked up in a TypedDict", "General"
)


class KnownKeys(Plugin):
    """Hooks into `get`, which a `TypedDict` inherits from `Mapping`."""

    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        """Return the check for a method, if there is one."""
        return _check_get if fullname == "typing.Mapping.get" else None


def _check_get(call: MethodContext) -> Type:
    if isinstance(call.context, CallExpr) and isinstance(call.context.callee, MemberExpr):
        _check_key(call, call.context.callee.expr)
    return typed_dict_get_callback(call)  # This hook replaces mypy's own.


def _check_key(call: MethodContext, receiver: Expression) -> None:
    if not isinstance(call.type, TypedDictType) or not call.args or not call.args[0]:
        return
    # mypy calls the hook for each member of a union, so `call.type` is only one of them.
    whole = cast("TypeChecker", call.api).lookup_type_or_none(receiver) or call.type
    declared: set[str] = set()
    for member in get_proper_types(flatten_nested_unions([whole])):
        if isinstance(member, TypedDictType):
            declared.update(member.items)
        elif not isinstance(member, NoneType):
            return
    for key in try_getting_str_literals(call.args[0][0], call.arg_types[0][0]) or ():
        if key not in declared:
            call.api.fail(
                f'Unknown key "{key}": correct it, or declare it in the type; `make bridge openapi`'
                f" updates the generated types. Known keys: {', '.join(sorted(declared))}",
                call.context,
                code=UNKNOWN_KEY,
            )


def plugin(version: str) -> type[Plugin]:
    """Return the plugin's class; this is mypy's entry point."""
    return KnownKeys
