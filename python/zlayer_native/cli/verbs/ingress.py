"""`zlayerd ingress`: Traefik in front of the services that have a route."""

import ipaddress
import re
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.target import check_secrecy, parse_addresses
from zlayer_native.model.services.ingress import Ingress
from zlayer_native.model.services.ingress_middlewares import read_middlewares
lazy from zlayer_native.model.services import Service

app = options.new_app("Print the service file that runs Traefik for all routes.", group=True)


@app.callback()
def _group() -> None:
    """Print the service file that runs Traefik for all routes."""


@app.command("print")
def print_command(
    remote: Remote,
    select: Annotated[
        str | None,
        typer.Option(metavar="SELECTOR", help="Labels of the nodes that run it; by default all."),
    ] = None,
    acme: Annotated[
        str | None,
        typer.Option(metavar="EMAIL", help="Get certificates by ACME, with this contact address."),
    ] = None,
    acme_server: Annotated[
        str | None,
        typer.Option(metavar="URL", help="Directory of the ACME server; by default Let's Encrypt."),
    ] = None,
    cert_secret: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Secret with a certificate chain in PEM; repeatable."),
    ] = None,
    key_secret: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Secret with the key of each --cert-secret."),
    ] = None,
    http_port: Annotated[int, typer.Option(metavar="PORT", help="Port for HTTP.")] = 80,
    https_port: Annotated[
        int | None, typer.Option(metavar="PORT", help="Port for HTTPS; by default 443.")
    ] = None,
    trust: Annotated[
        list[str] | None,
        typer.Option(
            metavar="CIDR",
            help="Network of a balancer whose X-Forwarded headers and PROXY protocol are trusted;"
            " repeatable.",
        ),
    ] = None,
    read_timeout: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Time for a client to send a request; 0 for no limit."
        ),
    ] = "1h",
    middlewares: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="YAML file with the middlewares that routes may name."),
    ] = None,
    traefik: Annotated[
        str, typer.Option(metavar="PATH", help="Traefik 3 on those nodes.")
    ] = "traefik",
    token_secret: Annotated[
        str, typer.Option(metavar="NAME", help="Secret with an API token of the scope monitor.")
    ] = "ingress-token",  # noqa: S107 - a name
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Name of the service.")
    ] = "ingress",
    server: Annotated[
        list[str] | None,
        typer.Option(metavar="URL", help="An API to poll, in place of all servers'; repeatable."),
    ] = None,
) -> None:
    """Print the service file that runs Traefik on chosen nodes. Nothing is changed.

    With --acme or --cert-secret, routes are served over HTTPS, and HTTP redirects there.

    Examples:
        zlayerd ingress print --select role=edge --acme ops@example.com
        zlayerd ingress print --cert-secret shop-cert --key-secret shop-key
    """
    certs = cert_secret or []
    keys = key_secret or []
    if len(certs) != len(keys):
        raise typer.BadParameter("each --cert-secret needs one --key-secret")
    if acme is not None and not re.fullmatch(r"[\w.+%'-]+@[\w.-]+", acme):
        raise typer.BadParameter("--acme: expected an e-mail address")
    if acme_server is not None and not (acme and re.fullmatch(r"https://[^\s${}]+", acme_server)):
        raise typer.BadParameter("--acme-server: expected an https URL, and --acme with it")
    if https_port is not None and not (acme or certs):
        raise typer.BadParameter("--https-port needs --acme or --cert-secret")
    trusted = _networks(trust or [])
    read_secs = options.seconds(read_timeout, "--read-timeout")
    defined = {} if middlewares is None else read_middlewares(middlewares)
    servers, ca_pem = _servers(remote, server)
    ingress = Ingress(
        name=name,
        program=traefik,
        select=select,
        http_port=http_port,
        https_port=443 if https_port is None else https_port,
        token_secret=token_secret,
        servers=servers,
        ca_pem=ca_pem,
        certificates=[*zip(certs, keys, strict=True)],
        acme=acme,
        acme_server=acme_server,
        trusted=trusted,
        read_secs=read_secs,
        middlewares=defined,
        follows_servers=not server,
    )
    Service(**ingress.declaration())  # Checks the names, the ports and the selector.
    if acme:
        output.note("run it on one node: Traefik can't share ACME challenges between nodes")
    output.plain_line("# Traefik for all routes, from `zlayerd ingress print`. It needs a token:")
    create = f"zlayerd api-token create {name} --scope monitor"
    output.plain_line(f"#   {create} | zlayerd secret put {token_secret}")
    for line in ingress.service_file().splitlines():
        output.plain_line(line)


def _networks(given: list[str]) -> list[str]:
    try:
        if not any("%" in network for network in given):  # Traefik takes no zone of IPv6.
            return [str(ipaddress.ip_network(network)) for network in given]
    except ValueError:
        pass
    raise typer.BadParameter("--trust: expected an address, or a network such as 10.0.0.0/24")


def _servers(remote: Remote, given: list[str] | None) -> tuple[list[str], str]:
    """Return the URLs that Traefik polls, and their CAs."""
    with remote.connect() as api:
        stored = api.traefik_servers()
        addresses = parse_addresses(",".join(given or stored["urls"] or [api.url]))
    check_secrecy(addresses)
    if all(address.is_loopback for address in addresses):
        output.note(
            "warning: the API is on loopback, so Traefik gets routes only on a server's machine;"
            " set http.bind, or pass --server"
        )
    return [address.url for address in addresses], stored["ca_pem"]
