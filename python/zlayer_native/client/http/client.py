"""Synchronous client of the HTTP API.

Every failure is an `ApiError` whose `hint` suggests a fix. No error contains the API secret.
"""

import copy
import json
import re
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Any, NamedTuple, TypedDict, cast
lazy import ssl

from zlayer_native.client.generated import paths
from zlayer_native.client.generated.operations import Operations
from zlayer_native.client.http.dialling import Dialler
from zlayer_native.client.http.older_server import OlderServer, lacks_route
from zlayer_native.client.http.target import Address, Secret
from zlayer_native.client.http.transport import Response, Transport, TransportError
from zlayer_native.client.request_parts import Query
from zlayer_native.errors import ApiError, ConfigError, Unreachable
from zlayer_native.model.scalars.image_reference import IMAGE_LOOKUP_SECS
from zlayer_native.model.scalars.projects import DEFAULT, OTHER_PROJECTS_HEADER, shown
from zlayer_native.model.text import cluster_clock, text
from zlayer_native.system.files.limited_input import PEM_BYTES_MAX, check_size, read_limited
from zlayer_native.system.processes import collector
from zlayer_native.system.processes.exits import UNKNOWN_CODE
lazy from zlayer_native.advice import advice_of
lazy from zlayer_native.client.generated.documents import Job, ProblemDocument, Service
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.system.files.new_file import NewFile

#: Maximum size of a response. It repeats the core's limit, so that commands need not load the
#: compiled extension.
_ANSWER_BYTES_MAX = 256 << 20
#: Read timeout of an event stream, in seconds. The server sends a keepalive every 15.
SILENCE_MAX = 45.0

#: Minimum timeout in seconds, so that a response in flight at the end of a wait still arrives.
_ANSWER_SECS_MIN = 1.0

#: Statuses with which a proxy reports that it can't reach the server.
_GATEWAY = frozenset({502, 503, 504})
#: Error codes of a server that has no leader and did nothing, so another server may be tried.
_LEADERLESS = ("no_leader", "no_quorum", "not_leader")

#: OpenSSL's verification codes for a host name mismatch and an IP address mismatch.
_OTHER_NAME = (62, 64)


class _ProjectQuery(TypedDict, total=False):
    project: str


class ConnectionSettings(NamedTuple):
    """The address, headers and dialler for connecting to one server."""

    address: Address
    headers: dict[str, str]
    dialler: Dialler


class Api(Operations):
    """Client of a cluster's API. A context manager; `timeout` is in seconds.

    It fails over to the next server if a connection fails, a read times out, or the server has no
    leader. Each server gets the full `timeout`.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        secret: Secret,
        *,
        ca: Path | None = None,
        timeout: float = 10.0,
        project: str = "",
    ) -> None:
        #: The query parameter that selects the project of each request; empty for none.
        self.project_query: _ProjectQuery = {"project": project} if project else {}
        #: The selected project, even if requests omit it; empty for none.
        self.project = project
        #: Number of other projects that the token may see, according to the last response.
        self.other_projects = 0
        self._secret = secret
        self._timeout = timeout
        self._is_repeatable = False
        self._patience: float | None = None
        self._submission: Submission | None = None
        self._ca = ca
        self._addresses = deque(addresses)
        self._headers = {
            "Authorization": f"Bearer {secret.value}",
            # Without compression, the size limit also bounds memory.
            "Accept-Encoding": "identity",
            "User-Agent": "zlayerd",
        }
        self._tls: ssl.SSLContext | None = None
        #: One transport per server. All stay open until `__exit__`, as other threads may use them.
        self._clients: dict[Address, Transport] = {}
        self._client(self._address)
        collector.restore_after_startup()

    def everywhere(self) -> Api:
        """Return a client on the same connections whose requests name no project."""
        whole = copy.copy(self)
        whole.project_query = {}
        return whole

    def in_project(self, project: str) -> Api:
        """Return a client on the same connections whose requests name this project."""
        other = copy.copy(self)
        other.project, other.project_query = project, {"project": project}
        return other

    def each_server(self) -> Iterator[Api]:
        """Yield a client for each address, on the same connections. These do not fail over."""
        for address in tuple(self._addresses):
            single = copy.copy(self)
            single._addresses = deque([address])
            yield single

    def with_timeout(self, seconds: float) -> Api:
        """Return a client on the same connections with another timeout."""
        other = copy.copy(self)
        other._timeout = seconds
        return other

    def within(self, seconds: float) -> Api:
        """Return a client on the same connections whose timeout is at most `seconds`."""
        return self.with_timeout(min(self._timeout, max(seconds, _ANSWER_SECS_MIN)))

    def repeatable(self, patience: float | None = None) -> Api:
        """Return a client for idempotent writes, which fail over to the next server as reads do.

        Args:
            patience: seconds for each server, if there are several and the timeout is longer.
        """
        retrying = copy.copy(self)
        retrying._is_repeatable = True
        retrying._patience = patience
        return retrying

    def applying(self, submission: Submission | None) -> Api:
        """Return a client on the same connections whose requests carry the id of one `apply`."""
        other = copy.copy(self)
        other._submission = submission
        return other

    def shown(self, qualified: str) -> str:
        """Return a qualified name in the form that a user can type as an argument."""
        # If another project is selected, a bare name would refer to that project.
        is_elsewhere = self.other_projects and self.project not in ("", DEFAULT)
        return shown(qualified, "" if is_elsewhere else DEFAULT)

    def now(self) -> float:
        """Return the cluster's time in Unix seconds."""
        self.sign_in_whoami()
        return cluster_clock.now()

    @property
    def timeout(self) -> float:
        """Seconds that each server has to respond."""
        return self._timeout

    @property
    def url(self) -> str:
        """URL of the current server, which is the last one that responded."""
        return self._address.url

    @property
    def _address(self) -> Address:
        """The current server."""
        return self._addresses[0]

    def way_to(self, address: Address | None = None) -> ConnectionSettings:
        """Return the connection settings for a server, by default the current one."""
        address = address or self._address
        return ConnectionSettings(address, self._headers, self._client(address).dialler)

    def _client(self, address: Address) -> Transport:
        if address not in self._clients:
            if address.is_tls and self._tls is None:
                self._tls = tls_context(self._ca)
            dialler = Dialler(address, self._tls if address.is_tls else None)
            self._clients.setdefault(address, Transport(dialler, self._headers))
        return self._clients[address]

    def __enter__(self) -> Api:
        return self

    def __exit__(self, *_: object) -> None:
        for client in [*self._clients.values()]:
            client.close()

    def get(self, path: str, query: Query | None = None) -> dict[str, Any]:
        """Send a GET request, and return the JSON object of its response.

        Raises:
            ApiError: the server rejected the request, or is not a zlayer server.
            Unreachable: no server responded.
        """
        return self._call("GET", path, query=query)

    def post(
        self, path: str, body: Mapping[str, Any], query: Query | None = None
    ) -> dict[str, Any]:
        """Send a POST request; raises as `get`."""
        return self._call("POST", path, query=query, body=body, timeout=self._timeout_for(body))

    def put(self, path: str, body: Mapping[str, Any], query: Query | None = None) -> dict[str, Any]:
        """Send a PUT request; raises as `get`."""
        timeout = self._timeout_for(body)
        if self._patience is not None and len(self._addresses) > 1:
            timeout = min(timeout, max(self._patience, _ANSWER_SECS_MIN))
        return self._call("PUT", path, query=query, body=body, timeout=timeout)

    def _timeout_for(self, body: Mapping[str, Any]) -> float:
        """Return the timeout for a request, extended if the server must look up image tags."""
        declarations: list[Service | Job] = body.get("declarations", [body])
        has_image = any(declared.get("image") for declared in declarations)
        return self._timeout + IMAGE_LOOKUP_SECS * has_image

    def delete(self, path: str, query: Query | None = None) -> dict[str, Any]:
        """Remove something; raises as `get`."""
        return self._call("DELETE", path, query=query)

    def upload(
        self, path: str, size: int, chunks: Iterable[bytes], timeout: float
    ) -> dict[str, Any]:
        """Put a file; raises as `get`. `chunks` is iterated anew for each server that is tried."""
        headers = {"Content-Length": str(size), "Content-Type": "application/octet-stream"}
        return self._call("PUT", path, timeout=timeout, content=chunks, headers=headers)

    def use_next_server(self, failed: Address | None = None) -> None:
        """Switch to the next server, unless the client has already moved past `failed`."""
        if failed in (None, self._address):
            self._addresses.rotate(-1)

    def download(self, path: str, file: Path) -> int:
        """Write a response to a new file with mode 0600; return its size. Raises as `get`.

        An interrupted download leaves no file.

        Raises:
            ConfigError: the file can't be written.
        """
        with NewFile(file) as new:
            self.copy(path, new.write)
        return new.size

    def copy(self, path: str, write: Callable[[bytes], object]) -> None:
        """Pass a response to `write` in chunks; raises as `get`."""
        with self._mapped_errors(is_write=False), self._send_with_failover("GET", path) as response:
            if not response.is_success:
                raise self.problem(response.status_code, _content(response))
            for piece in response.iter_bytes():
                write(piece)

    def is_ready(self) -> bool:
        """Return whether the server is ready for workers; raises as `get`."""
        with (
            self._mapped_errors(is_write=False),
            self._send_with_failover("GET", paths.READYZ) as response,
        ):
            content = _content(response)
            if response.is_success:
                return True
            is_ours = "status" in (_document(content) or {})
            if response.status_code == HTTPStatus.SERVICE_UNAVAILABLE and is_ours:
                return False
            raise self.problem(response.status_code, content)

    @contextmanager
    def stream(
        self, path: str, query: Query, mark: str = "", *, timeout: float | None = None
    ) -> Iterator[Response]:
        """Open an event stream; raises as `get`, also while the stream is read.

        Args:
            path: path of the stream.
            query: parameters.
            mark: the history mark that was received with the query's revision, if any.
            timeout: seconds to connect and for each read, in place of the usual limits.
        """
        limits: Any = {"timeout": timeout or self._timeout, "read_timeout": timeout or SILENCE_MAX}
        headers = {"Accept": "text/event-stream", "zlayer-mark": mark or "0"}
        with (
            self._mapped_errors(is_write=False),
            self._send_with_failover(
                "GET", path, params=dict(query), headers=headers, **limits
            ) as response,
        ):
            if response.status_code != HTTPStatus.OK:
                raise self.problem(response.status_code, _content(response))
            yield response

    def _call(
        self,
        method: str,
        path: str,
        *,
        query: Query | None = None,
        body: Mapping[str, Any] | None = None,
        timeout: float | None = None,
        **options: Any,
    ) -> dict[str, Any]:
        timeout = timeout or self._timeout
        options |= {"params": dict(query or {}), "body": body, "timeout": timeout}
        asked = time.time()
        with (
            self._mapped_errors(is_write=method != "GET", timeout=timeout),
            self._send_with_failover(method, path, **options) as response,
        ):
            cluster_clock.correct(response.header(cluster_clock.TIME_HEADER), asked)
            content = _content(response)
            if not response.is_success:
                raise self.problem(response.status_code, content)
            document = _document(content)
            if document is None:
                raise self._unexpected_response("without a JSON object")
            if (others := response.header(OTHER_PROJECTS_HEADER)).isdecimal():
                self.other_projects = int(others[:9])
            return document

    @contextmanager
    def _send_with_failover(self, method: str, path: str, **options: Any) -> Iterator[Response]:
        """Send a request, failing over to the next server only if it can't be executed twice."""
        options.setdefault("timeout", self._timeout)
        refusal = None
        if self.project_query:
            options["params"] = self.project_query | options.get("params", {})
        with ExitStack() as stack:
            for others in reversed(range(len(self._addresses))):
                client = self._client(address := self._address)
                # Rebuild the headers for each server, because they include the submission's age.
                if self._submission is not None:
                    options["headers"] = self._submission.headers()
                try:
                    response = stack.enter_context(client.request(method, path, **options))
                except TransportError as error:
                    # Nothing was sent without a connection, and a read changes nothing.
                    is_harmless = error.is_late and (method == "GET" or self._is_repeatable)
                    if error.is_connected and not is_harmless:
                        raise
                    if not others:
                        if refusal is None:
                            raise
                        # An earlier server's "no leader" response says more than this connection
                        # error.
                        response = refusal
                else:
                    if response.status_code != HTTPStatus.SERVICE_UNAVAILABLE:
                        break
                    response = Response(response.status_code, [content := _content(response)])
                    if _problem_document(content).get("code") not in _LEADERLESS:
                        break
                    refusal = response
                if others:
                    self.use_next_server(address)
            yield response

    @contextmanager
    def _mapped_errors(self, *, is_write: bool, timeout: float | None = None) -> Iterator[None]:
        """Map the transport's errors to `Unreachable`."""
        again = "it may have been done anyway: check before you retry" if is_write else ""
        code = UNKNOWN_CODE if is_write else ""
        try:
            yield
        except TransportError as error:
            if error.is_late and not error.is_connected:
                raise Unreachable(
                    f"{self._describe_tried_servers} does not answer", hint=_WHERE
                ) from error
            if not error.is_connected:
                why = f"can't connect to {self._describe_tried_servers}: {_reason(error)}"
                raise Unreachable(why, hint=self._connect_hint(error)) from error
            if error.is_late:
                raise Unreachable(
                    f"{self._address.url} did not answer within {timeout or self._timeout:g} s",
                    code=code,
                    hint=again or "wait longer with --timeout",
                ) from error
            tls = "" if self._address.is_tls else "does the server use https?"
            raise Unreachable(
                f"the connection to {self._address.url} broke: {_reason(error)}",
                code=code,
                hint=again or tls,
            ) from error

    @property
    def _describe_tried_servers(self) -> str:
        """Describe the servers that were tried: the last one's URL, and how many others."""
        first = self._addresses[0].url
        others = len(self._addresses) - 1
        return f"{first} or {others} more" if others else first

    def _connect_hint(self, error: Exception) -> str:
        cause = error.__cause__
        if isinstance(cause, ssl.SSLCertVerificationError):
            if cause.verify_code in _OTHER_NAME:
                return "use the server's api_addr, or add this name to its http.allowed_hosts"
            return (
                "name the CA of the server's https certificate with --ca or ZLAYER_CACERT; the"
                " cluster's own is <data_dir>/cluster/ca.pem, which changes with `ca rotate`"
            )
        if isinstance(cause, ssl.SSLError):
            return "does the server speak https at this address?"
        return _WHERE

    def problem(self, status: int, content: bytes) -> ApiError:
        """Return the error for an unsuccessful response."""
        problem = _problem_document(content)
        if not problem.get("detail") or "code" not in problem:
            return self._unexpected_response(f"with {status} {_phrase(status)}", status)
        if lacks_route(problem["detail"]):
            return OlderServer("this command")
        hint = text.plain(problem.get("hint", ""))
        if status == HTTPStatus.UNAUTHORIZED:
            hint = f"the secret came from {self._secret.source}; {hint}"
        detail, code = text.plain(problem["detail"]), text.plain(problem["code"])
        if code in _ABOUT_THE_SERVER:
            detail = f"{self._address.url}: {detail}"
        error = ApiError(
            detail, status=status, code=code, hint=hint, revision=problem.get("revision")
        )
        if "field" in problem:
            error.field = text.plain(problem["field"])
        if "advice" in problem:
            error.advice = advice_of(problem["advice"])
        return error

    def _unexpected_response(self, how: str, status: int = 0) -> ApiError:
        # No status is set: a 404 from a foreign server must not look like a missing node.
        kind = Unreachable if status in _GATEWAY else ApiError
        message = f"{self._address.url} answered {how}, not like a zlayer API"
        return kind(message, code="not_our_api", hint=_WHERE)


#: Errors whose text says "the server"; its URL is added, since the caller may know several.
_ABOUT_THE_SERVER = ("core_stopped", "host_not_allowed", "internal")
_WHERE = "is `zlayerd server` running there? set its address with --addr or ZLAYER_ADDR"


def tls_context(ca: Path | None) -> ssl.SSLContext:
    """Return a TLS context that trusts only this CA, or else the system's CAs.

    Raises:
        ConfigError: the file can't be used.
    """
    # Not `create_default_context`: it writes the session keys to the file that SSLKEYLOGFILE names.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        if ca is None:
            context.load_default_certs(ssl.Purpose.SERVER_AUTH)
        elif ca.is_fifo():
            pem = read_limited(ca.absolute(), PEM_BYTES_MAX).decode("ascii", "ignore")
            context.load_verify_locations(cadata=pem or "\n")
        else:
            check_size(ca, PEM_BYTES_MAX)
            context.load_verify_locations(cafile=str(ca))
        return context
    except (OSError, ssl.SSLError) as error:
        raise ConfigError(f"--ca {ca}: {error.strerror or error}") from error


def _content(response: Response) -> bytes:
    content = bytearray()
    for piece in response.iter_bytes():
        content += piece
        if len(content) > _ANSWER_BYTES_MAX:
            raise ApiError(f"the response is larger than {_ANSWER_BYTES_MAX >> 20} MiB")
    return bytes(content)


def _document(content: bytes) -> dict[str, Any] | None:
    try:
        document = json.loads(content)
    except ValueError, RecursionError:
        return None
    return document if isinstance(document, dict) else None


def _problem_document(content: bytes) -> ProblemDocument:
    return cast("ProblemDocument", _document(content) or {})


def _reason(error: Exception) -> str:
    """Return the reason of a transport's error, without its number."""
    text = re.sub(r"\[(Errno|SSL)[^]]*\] ", "", str(error))
    return text[:1].lower() + text[1:]


def _phrase(status: int) -> str:
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return "(no known status)"
