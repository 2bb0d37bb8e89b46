"""Routes of the API: each checks the caller's scope and reads the request for its handler."""

import functools
import re
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, get_type_hints

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route

from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.consistency import STALE, Reads
from zlayer_native.api.messages.etag import conditional_response
from zlayer_native.api.messages.parsing import Body, Parameters, read_body, read_object, read_query
from zlayer_native.api.messages.problem import Problem, problem_of, unexpected_problem
from zlayer_native.api.middleware import OPEN_PATHS, SIGN_IN_PATH
from zlayer_native.api.security import access
from zlayer_native.api.security.access import Reach
from zlayer_native.api.security.auth import Scope
from zlayer_native.api.security.needed_grants import NeededGrant
from zlayer_native.errors import ZLayerError
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer.api")


class ApiRoute(Route):
    """A route whose handler declares its parameters and responses in its signature.

    The handler gets the request and, if it declares them, the validated models `query` and `body`.
    Its return type names the responses. The OpenAPI document is generated from the same types.

    Attributes:
        method: the HTTP method; a GET route also serves HEAD.
        needed: scope of the caller's token; None for a path that needs none.
        handler: handles the request.
        is_audited: whether reads are written to the audit log. They always are if they need more
            than the scope read.
        grant: returns the grant that allows the request without the scope; None if there is none.
        reach: whether it concerns the cluster or a project. By default, a project's token is
            rejected.
        reads: consistency of a GET route, which must declare it; None for other methods.
    """

    def __init__(
        self,
        method: str,
        path: str,
        needed: Scope | None,
        handler: Callable[..., Any],
        reads: Reads | None = None,
        *,
        grant: NeededGrant | None = None,
        is_audited: bool = False,
        reach: Reach = Reach.CLUSTER,
    ) -> None:
        if needed is None and path not in {*OPEN_PATHS, SIGN_IN_PATH}:
            raise ValueError(f"the route {path} must declare a scope")
        if (reads is None) == (method == "GET"):
            raise ValueError(f"{method} {path}: exactly the GET routes must declare `reads`")
        self.reads = reads
        self.method, self.needed, self.handler = method, needed, handler
        self.is_audited = is_audited or (needed is not None and needed > Scope.READ)
        self.grant, self.reach = grant, reach
        super().__init__(path, self._respond, methods=[method])
        # Otherwise a newline at the end of a key would be dropped, and the request would act on
        # another key.
        self.path_regex = re.compile(self.path_regex.pattern, re.DOTALL)

    @property
    def is_conditional(self) -> bool:
        """Whether responses have an `ETag`. The open routes are for probes, which need none."""
        return self.method == "GET" and self.needed is not None

    @functools.cached_property
    def hints(self) -> dict[str, Any]:
        """Types of the handler's parameters and of its `return`, read at the first request."""
        return get_type_hints(self.handler, include_extras=True)

    async def _respond(self, request: Request) -> Response:
        try:
            if self.needed is not None:
                request.scope["state"]["is_audited"] = self.is_audited
                await access.admit(request, self.needed, self.grant, self.reach)
            return await self._call_handler(request)
        except Problem as problem:
            return _problem_response(request, problem)
        except ZLayerError as error:
            mapped = problem_of(error)
            if mapped.status == 500:
                _log.error("request failed", path=request.url.path, error=str(error))
            return _problem_response(request, mapped)
        except ClientDisconnect:
            ended = Problem(400, "request_ended", "the request ended before its body was complete")
            return _problem_response(request, ended)
        except Exception as error:
            _log.error("request failed", exc_info=error, path=request.url.path)
            return _problem_response(request, unexpected_problem())

    async def _call_handler(self, request: Request) -> Response:
        arguments: dict[str, Any] = {}
        if "query" in self.hints:
            arguments["query"] = read_query(request, self.hints["query"])
        elif self.path.startswith("/api/"):  # Load balancers add parameters of their own to probes.
            read_query(request, Parameters)
        if "body" in self.hints:
            arguments["body"] = await _body(request, self.hints["body"])
        response: Response = await self.handler(request, **arguments)
        if self.reads is not None and self.reads.is_always_stale:
            response.headers.update(STALE)
        if (
            self.is_conditional
            and response.status_code == HTTPStatus.OK
            and isinstance(response, Json)
        ):
            if self.reach is Reach.PROJECT:
                response.headers.update(access.other_projects(request))
            return conditional_response(request, response)
        return response


async def _body(request: Request, kind: Any) -> object:
    """Read the body as a model, or as a JSON object that the handler validates itself."""
    is_model = isinstance(kind, type) and issubclass(kind, Body)
    return await (read_body(request, kind) if is_model else read_object(request))


def _problem_response(request: Request, problem: Problem) -> Response:
    request.scope["state"]["code"] = problem.code  # For the audit line.
    problem.advise_in(access.project(request))
    return problem.response({"retry-after": "1"} if problem.status in (429, 503) else None)
