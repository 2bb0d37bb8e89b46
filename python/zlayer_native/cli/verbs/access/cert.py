"""`zlayerd cert`: which certificates end when, and who renews them."""

from functools import partial
from typing import Annotated

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import cluster_clock, text
lazy from zlayer_native.client.generated.documents import CertificatesAnswer, CertificateView

app = options.new_app("List the certificates of the cluster.", group=True)


@app.callback()
def _group() -> None:
    """Keep `ls` a command of its own, though there is no other."""


@app.command("ls")
def list_certificates(
    remote: Remote,
    limit: Annotated[
        int,
        options.number(
            "Maximum number of nodes and clients to list, earliest expiry first.", min=1, max=1000
        ),
    ] = 20,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List the certificates of the CA, servers, nodes and clients, and who renews each.

    Each server is asked for the certificate that it presents. For nodes and clients, the
    certificates that expire first are listed.

    Example:
        zlayerd cert ls
    """
    with remote.connect() as api:
        fetch = partial(api.certificates_index, limit=limit)
        watching.show(api, watch, output_format, fetch, partial(_show, output_format))


def _show(output_format: Format, page: CertificatesAnswer) -> None:
    _LISTING.show(output_format, page)
    if page["left_out"] and not output.is_document(output_format):
        output.note(
            f"{page['left_out']} more certificates of nodes and clients expire later; --limit "
            "shows them"
        )


_RENEWED_BY = {
    "ca_rotate": "`zlayerd ca rotate`",
    "operator": "you: replace its file",
}


def _row(item: CertificateView, wide: bool) -> list[Cell]:
    cells = [
        Cell(item["kind"]),
        Cell("" if item["id"] is None else item["id"]),
        Cell(item["name"] if wide or item["kind"] != "ca" else item["name"][:16]),
        _expiry_cell(item),
        Cell(_renewal_text(item)),
    ]
    return [*cells, Cell(text.local_time(item["not_after_ms"]))] if wide else cells


def _expiry_cell(item: CertificateView) -> Cell:
    end_ms = item["not_after_ms"]
    if end_ms is None:
        return Cell(item["error"], "red")
    return Cell(text.until(end_ms), "red" if end_ms < cluster_clock.now() * 1000 else "")


def _renewal_text(item: CertificateView) -> str:
    if item["renewed_by"] != "itself":
        return str(_RENEWED_BY.get(item["renewed_by"], item["renewed_by"]))
    renewed_ms = item["renewed_ms"]
    if renewed_ms is None:
        return "itself"
    is_due = renewed_ms < cluster_clock.now() * 1000
    return f"itself, {'due ' if is_due else ''}{text.until(renewed_ms)}"


_LISTING: Listing[CertificateView] = Listing(
    headers=("KIND", "ID", "NAME", "ENDS", "RENEWED BY"),
    wide_headers=("UNTIL",),
    row=_row,
    name=lambda certificate: certificate["name"],
    empty="no certificates",
    gives_way=("ID",),
)
