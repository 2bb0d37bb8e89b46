"""The declaration of the service that runs Traefik in front of all routes.

Traefik's HTTP provider accepts only one URL. To survive the loss of any server, that URL is one of
Traefik's own loopback ports, which balances over the APIs of all servers. The service file has an
initial balancer; the servers respond with one that has their current addresses and CAs.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

lazy import yaml

from zlayer_native.model.services.ingress_trial import TRIAL, TRIAL_FILE, trial_router
from zlayer_native.model.services.route import MIDDLEWARES_HEADER, SERVERS_HEADER

#: The middlewares through which the ingress polls the servers.
OWN_MIDDLEWARES = ("cluster", "cluster-header")

_DISCOVERY = "/api/v1/discovery/traefik"
#: `$REPLICA_FILES` in a Traefik configuration file, which is a Go template.
_FILES = '{{ env "REPLICA_FILES" }}'
#: Workers keep the CAs in a file of this name current.
_CA_FILE = "zlayer-cluster-ca.pem"
#: A shell script that starts Traefik, whose path is `$0`. The script checks for these configuration
#: files first, because Traefik ignores all its environment variables if one exists.
_START = """\
for file in /etc/traefik/traefik.toml /etc/traefik/traefik.yaml /etc/traefik/traefik.yml; do
  if [ -e "$file" ]; then
    echo "Traefik would read $file in place of this service's settings: move that file away" >&2
    exit 78
  fi
done
exec "$0"
"""


@dataclass(frozen=True)
class Ingress:
    """The operator's settings for the ingress.

    Attributes:
        servers: URLs of the servers' APIs.
        ca_pem: their CAs; empty for those of the system.
        certificates: pairs of secrets, with a certificate and its key.
        acme: e-mail address of the ACME account.
        trusted: networks of the load balancers in front of the ingress.
        read_secs: time for a client to send a request with its body; 0 for no limit.
        middlewares: Traefik's definitions by name; `{secret: NAME}` stands for a secret's file.
        follows_servers: whether the ingress also polls servers that join later.
    """

    name: str
    program: str
    select: str | None
    http_port: int
    https_port: int
    token_secret: str
    servers: Sequence[str]
    ca_pem: str
    certificates: Sequence[tuple[str, str]]
    acme: str | None
    acme_server: str | None
    trusted: Sequence[str] = ()
    read_secs: int = 3600
    middlewares: Mapping[str, Any] = field(default_factory=dict)
    follows_servers: bool = True

    @property
    def _has_tls(self) -> bool:
        return bool(self.acme or self.certificates)

    def service_file(self) -> str:
        """Return the service file."""
        return _yaml(self.declaration())

    def declaration(self) -> dict[str, Any]:
        """Return the service, as plain data."""
        https = {"https": self.https_port} if self._has_tls else {}
        settings = self._settings().items()
        # Configure Traefik with environment variables only. It ignores them if it has arguments,
        # and a token in an argument would be visible to every user.
        env = {f"TRAEFIK_{key.upper().replace('.', '_')}": value for key, value in settings}
        numbers = range(1, len(self.certificates) + 1)
        declared: dict[str, Any] = {
            "name": self.name,
            "kind": "per_node",
            "select": self.select,
            "build": ["sh", "-c", TRIAL, self.program] if self.middlewares else None,
            "exec": ["sh", "-c", _START, self.program],
            "ports": {"http": self.http_port, **https, "internal": "auto"},
            "health": {"http": "/ping", "port": "internal", "every": "1s", "failures": 10},
            "volumes": {"acme": {}} if self.acme else None,
            "env_from_secret": {"INGRESS_TOKEN": self.token_secret},
            # Traefik also looks for a settings file in these two folders.
            "env": env | dict.fromkeys(("HOME", "XDG_CONFIG_HOME"), "${REPLICA_FILES}"),
            "files": self._files(),
            "certificates": {f"{number}.crt": f"{number}.key" for number in numbers} or None,
        }
        return {key: value for key, value in declared.items() if value is not None}

    def _settings(self) -> dict[str, str]:
        internal = "127.0.0.1:${PORT_INTERNAL}"
        settings = {
            "global.checkNewVersion": "false",
            "global.sendAnonymousUsage": "false",
            "log.noColor": "true",
            "ping.manualRouting": "true",
            "ping.entryPoint": "internal",
            "providers.providersThrottleDuration": "100ms",
            "providers.file.filename": "${REPLICA_FILES}/cluster.yaml",
            "providers.file.watch": "false",
            "providers.http.endpoint": f"http://{internal}{_DISCOVERY}?ping=internal",
            "providers.http.headers.Authorization": "Bearer ${INGRESS_TOKEN}",
            "providers.http.pollInterval": "1s",
            # A poll has to outlast an election: after each failure, Traefik waits longer.
            "providers.http.pollTimeout": "10s",
            "entryPoints.internal.address": internal,
            "entryPoints.http.address": ":${PORT_HTTP}",
            f"entryPoints.{'https' if self._has_tls else 'http'}.asDefault": "true",
        }
        for name in ("http", "https") if self._has_tls else ("http",):
            point = f"entryPoints.{name}"
            settings[f"{point}.transport.respondingTimeouts.readTimeout"] = f"{self.read_secs}s"
            for option in ("forwardedHeaders", "proxyProtocol") if self.trusted else ():
                settings[f"{point}.{option}.trustedIPs"] = ",".join(self.trusted)
        if self._has_tls:
            settings["entryPoints.https.address"] = ":${PORT_HTTPS}"
            settings["entryPoints.https.http.tls"] = "true"
            settings["entryPoints.http.http.redirections.entryPoint.to"] = "https"
        if self.acme:
            acme = "certificatesResolvers.acme.acme"
            settings["entryPoints.https.http.tls.certResolver"] = "acme"
            settings[f"{acme}.email"] = self.acme
            settings[f"{acme}.storage"] = "${VOLUME_ACME}/acme.json"
            settings[f"{acme}.httpChallenge.entryPoint"] = "http"
            settings |= {f"{acme}.caServer": self.acme_server} if self.acme_server else {}
        return settings

    def _files(self) -> dict[str, Any]:
        ca_file = self.ca_pem and f"{_FILES}/{_CA_FILE}"
        dynamic: dict[str, Any] = {"http": server_balancer(self.servers, ca_file)}
        files: dict[str, Any] = {}
        # Send the names of the middlewares to the servers, so that they can report a route whose
        # middleware is missing.
        names = {MIDDLEWARES_HEADER: ",".join(["cluster", *self.middlewares])}
        polled = [*self.servers, "*"] if self.follows_servers else self.servers
        names[SERVERS_HEADER] = ",".join(polled)
        dynamic["http"]["middlewares"] |= {
            "cluster-header": {"headers": {"customRequestHeaders": names}},
            **{name: _with_paths(item, files) for name, item in self.middlewares.items()},
        }
        if self.ca_pem:
            files[_CA_FILE] = {"text": self.ca_pem}
        if self.middlewares:
            files[TRIAL_FILE] = {"text": _yaml(trial_router(self.middlewares))}
        for number, (cert, key) in enumerate(self.certificates, 1):
            files |= {f"{number}.crt": {"secret": cert}, f"{number}.key": {"secret": key}}
            pair = {"certFile": f"{_FILES}/{number}.crt", "keyFile": f"{_FILES}/{number}.key"}
            dynamic.setdefault("tls", {"certificates": []})["certificates"].append(pair)
        return {"cluster.yaml": {"text": _yaml(dynamic)}, **files}


def server_balancer(urls: Sequence[str], ca: str, priority: int = 1) -> dict[str, dict[str, Any]]:
    """Return the balancer through which the ingress polls. `ca` is PEM, a path, or empty."""
    balancer = {
        "servers": [{"url": url} for url in urls],
        "passHostHeader": False,
        "serversTransport": "cluster",
        "healthCheck": {"path": "/readyz", "interval": "5s", "timeout": "4s"},
    }
    router = {"rule": f"Path(`{_DISCOVERY}`)", "entryPoints": ["internal"], "priority": priority}
    trusted = {"rootCAs": [ca]} if ca else {}
    parts = {
        "routers": {
            **router,
            "service": "cluster",
            "middlewares": ["cluster", "cluster-header@file"],
        },
        "middlewares": {"retry": {"attempts": len(urls) + 1}},
        "services": {"loadBalancer": balancer},
        "serversTransports": {"forwardingTimeouts": {"dialTimeout": "1s"}, **trusted},
    }
    return {key: {"cluster": part} for key, part in parts.items()}


def _with_paths(value: Any, files: dict[str, Any]) -> Any:
    """Replace each `{secret: NAME}` by the path of a file, which is added to `files`."""
    if isinstance(value, list):
        return [_with_paths(item, files) for item in value]
    if not isinstance(value, dict):
        return value
    if [*value] != ["secret"]:
        return {key: _with_paths(item, files) for key, item in value.items()}
    files[name := f"{value['secret']}.secret"] = {"secret": value["secret"]}
    return f"{_FILES}/{name}"


def _yaml(document: dict[str, Any]) -> str:
    """Dump YAML in which multi-line strings stay readable."""

    class Dumper(yaml.SafeDumper):
        def represent_scalar(self, tag: str, value: str, style: Any = None) -> yaml.ScalarNode:
            return super().represent_scalar(tag, value, "|" if "\n" in value else style)

    return yaml.dump(document, Dumper=Dumper, sort_keys=False, width=1000)
