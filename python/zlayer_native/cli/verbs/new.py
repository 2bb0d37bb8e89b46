"""`zlayerd new`: a first service or job file for the project in the current folder."""

from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.errors import ConfigError
lazy from zlayer_native.scaffolding.first_file import (
    FILE_NAME,
    IGNORE_FILE,
    exclude_from_upload,
    first_file,
)

app = options.new_app()


@app.command()
def new(
    job: Annotated[
        bool, typer.Option("--job", help="Write a job, which runs until it ends, not a service.")
    ] = False,
) -> None:
    """Write zlayer.yaml, a service file for the project in this folder.

    The command that starts the project is taken from its Procfile, its Django, Flask, FastAPI,
    Streamlit or Gradio app, or its script. The packages are taken from its lock file or its
    requirements. Its SQLite databases and uploads are kept in a volume, and its .env is added to
    .zlayerignore. It prints what it has guessed, and what you must still do. None of the project's
    code is run, and an existing file is never overwritten.

    Examples:
        zlayerd new
        zlayerd new --job
    """
    file = first_file(Path(), is_job=job)
    try:
        with Path(FILE_NAME).open("x", encoding="utf-8", newline="\n") as stream:
            stream.write(file.text)
    except FileExistsError:
        raise ConfigError(f"{FILE_NAME} exists already: edit it, or move it away first") from None
    except OSError as error:
        raise ConfigError(f"{FILE_NAME}: can't be written: {error.strerror}") from None
    written = f"wrote {FILE_NAME}: {'job' if job else 'service'} {file.name}"
    output.plain_line(f"{written}, which starts {file.subject}" if file.subject else written)
    for note in file.notes:
        output.note(f"  {note}")
    try:
        if file.env_file and exclude_from_upload(Path(), file.env_file):
            output.note(f"  {IGNORE_FILE} now keeps {file.env_file} from being uploaded")
    except OSError as error:
        output.note(f"to do: add {file.env_file} to {IGNORE_FILE}, which can't be written: {error}")
    for warning in file.warnings:
        output.note(f"warning: {warning}")
    for step in file.steps:
        output.note(f"to do: {step}")
    output.note("next: `zlayerd apply --wait`")
