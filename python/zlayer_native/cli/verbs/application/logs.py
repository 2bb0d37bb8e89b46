"""`zlayerd app logs`: what the services and jobs of an application write, in one stream."""

from contextlib import closing

from zlayer_native.cli.following import backend_of, each
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.job.logs import print_run_blocks
from zlayer_native.cli.verbs.service.logs import print_blocks, print_waiting
from zlayer_native.client.following.application_output import ApplicationOutput
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
from zlayer_native.model.output.run_reader import RunOutputReader


def print_logs(
    api: Api, app: str, output_format: Format, *, follow: bool, since_ms: int, tail: int | None
) -> bool:
    """Print the output of an application; return whether all of it could be read."""
    application = api.applications_show(app)
    logs = ApplicationOutput(
        backend_of(api), application, follow=follow, since_ms=since_ms, tail=tail
    )
    has_failed = False
    with closing(LinePrinter()) as printer, closing(each(logs.parts())) as parts:
        try:
            for index, part in parts:
                name, reader = logs.readers[index]
                if isinstance(part, ZLayerError):
                    has_failed = True
                    printer.note(f"{name}: {part}")
                    continue
                show = print_run_blocks if isinstance(reader, RunOutputReader) else print_blocks
                show(output_format, reader.take(part), printer)
                if follow:
                    print_waiting(output_format, reader.take_waiting, printer)
        finally:
            print_blocks(output_format, logs.end(), printer)
    return not has_failed and all(reader.is_complete for _, reader in logs.readers)
