"""A GET request as `curl -L --netrc-optional` makes it: redirects, logins, proxies and CAs."""

import base64
import contextlib
import netrc
import os
import ssl
from pathlib import Path
from urllib.parse import quote, unquote, unquote_to_bytes, urljoin, urlsplit

import urllib3
from urllib3.contrib.socks import SOCKSProxyManager

from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.network.proxies import find_proxy

#: Seconds without data after which a request is aborted.
_SILENCE_SECS = 30
#: The same limit as curl's.
_REDIRECTS_MAX = 50
_PORTS = {"http": 80, "https": 443}
#: The system's CAs on Debian and on Red Hat. A Python from conda or uv may look elsewhere.
_CA_FILES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")


def get(first: str, headers: dict[str, str]) -> urllib3.BaseHTTPResponse:
    """Follow a URL's redirects; return the final response, with its body unread.

    Raises:
        Failure: the URL is invalid or unreachable, or redirects too often.
    """
    url, location = "", first
    logins = {}
    for _ in range(_REDIRECTS_MAX + 1):
        try:
            parts = urlsplit(urljoin(url, location))
            usual_port = _PORTS[parts.scheme]
            origin = (parts.scheme, parts.hostname, parts.port or usual_port)
            url = parts._replace(netloc=parts.netloc.rpartition("@")[2], fragment="").geturl()
            urllib3.util.parse_url(url)
        except KeyError, ValueError:
            message = f"{shown(first)} is not a valid HTTP URL, or redirects to one that is not"
            raise Failure(message, "version") from None
        if parts.username is not None:
            logins[origin] = _basic_auth_header(parts.username, parts.password)
        # A login is only sent to the scheme, host and port that it was given for.
        login = logins.get(origin) or _netrc_login(parts.hostname or "")
        request_headers = {"User-Agent": "zlayerd", "Accept": "*/*", **headers}
        try:
            response = _pool(url).urlopen(
                "GET",
                url,
                headers=request_headers | ({"Authorization": login} if login else {}),
                timeout=_SILENCE_SECS,
                redirect=False,
                retries=False,
                preload_content=False,
                decode_content=False,
            )
        except (urllib3.exceptions.HTTPError, ValueError) as error:
            route = " through the node's proxy" if find_proxy(url) else ""
            raise Failure(f"{shown(url)} can't be reached{route}: {cause(error)}", "node") from None
        response.url = url
        if not (location := response.get_redirect_location() or ""):
            return response
        response.close()
        location = quote(location.encode("latin-1"), safe="%/:=&?~#+!$,;'@()*[]")
    raise Failure(f"{shown(first)} redirects more than {_REDIRECTS_MAX} times", "version")


def _pool(url: str) -> urllib3.PoolManager:
    proxy = find_proxy(url)
    tls = _tls_context() if url.startswith("https:") or (proxy or "").startswith("https:") else None
    if proxy is None:
        return urllib3.PoolManager(ssl_context=tls)
    parts = urlsplit(proxy)
    plain = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    if parts.scheme.startswith("socks"):
        user, password = (part and unquote(part) for part in (parts.username, parts.password))
        return SOCKSProxyManager(plain, user, password, ssl_context=tls)
    login = (
        {"Proxy-Authorization": _basic_auth_header(parts.username, parts.password)}
        if parts.username
        else {}
    )
    return urllib3.ProxyManager(plain, proxy_headers=login, ssl_context=tls, proxy_ssl_context=tls)


def _tls_context() -> ssl.SSLContext:
    """Return a context that trusts what curl does. Python's default rejects some corporate CAs."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_default_certs()
    bundle = os.environ.get("CURL_CA_BUNDLE") or os.environ.get("SSL_CERT_FILE")
    for file in [bundle] if bundle else _CA_FILES:
        with contextlib.suppress(OSError):
            context.load_verify_locations(file)
    return context


def _basic_auth_header(user: str, password: str | None) -> str:
    """Return the `Basic` authorization value for a percent-encoded user and password."""
    pair = unquote_to_bytes(f"{user}:{password or ''}")
    return f"Basic {base64.b64encode(pair).decode()}"


def _netrc_login(host: str) -> str | None:
    """Return the authorization value from a host's `.netrc` entry.

    The `default` entry is ignored, because a service can name any host.
    """
    with contextlib.suppress(OSError, RuntimeError, KeyError, netrc.NetrcParseError, UnicodeError):
        file = os.environ.get("NETRC") or Path.home() / ".netrc"
        user, _, password = netrc.netrc(file).hosts[host]
        return _basic_auth_header(quote(user), quote(password or ""))
    return None


def cause(error: BaseException) -> str:
    """Return the innermost error's text, without the object names that urllib3 wraps it in."""
    while inner := error.__cause__ or next(
        (a for a in error.args if isinstance(a, Exception)), None
    ):
        error = inner
    return str(error)


def shown(url: str) -> str:
    """Return a URL without the parts that may hold credentials."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"
