"""The kind `cp`: the replica's own `tar`, run as its commands are: with its rights alone.

An image need not have one, so `containers/copy_program.py` does the same for it.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.machine.interpreter import find_interpreter
from zlayer_native.replicas.streams.call import Call
from zlayer_native.replicas.streams.commands import run
from zlayer_native.replicas.streams.stdio import Stdio
from zlayer_native.replicas.workdir import container_folder
from zlayer_native.streams.stream import Stream
from zlayer_native.supervision import first_of, start, start_process

#: GNU tar would read `\t` in a name as a tab; others ignore the variable.
_SETUP = "unset CDPATH; export TAR_OPTIONS=--no-unquote"

#: Writes an archive whose one entry is $1, or what a link of that name leads to. The dot keeps
#: a line break at the end of the name.
_FROM = """
[ -e "$1" ] || { printf '%s: no such file or folder in %s\\n' "${1#./}" "$PWD" >&2; exit 1; }
path=$(realpath "$1" && echo .) && path=${path%??} &&
    cd "${path%/*}/" && exec tar -b 256 -cf - "./${path##*/}"
"""

#: Reads an archive with the entries `data` and, last, `complete`; then `data` becomes $1, or
#: $1/$2 if that is a folder.
_TO = """
set -e
to=$1
if [ -d "$to" ]; then to=$to/$2; fi
if [ -d "$to" ]; then folder=$to; else folder=${to%/*}; fi
[ -d "$folder/" ] || { printf 'there is no folder %s\\n' "${folder#./}" >&2; exit 1; }
stage=$(mktemp -d "$folder/.zlayer-XXXXXX" 2>&1) ||
    { printf 'cannot write in %s: %s\\n' "${folder#./}" "${stage##*: }" >&2; exit 1; }
trap 'rm -rf "$stage"' EXIT
trap 'exit 1' TERM HUP PIPE
tar -C "$stage" -b 256 -xof -
[ -e "$stage/complete" ]
if [ -d "$to" ] && [ -d "$stage/data" ]; then
    cp -RPlf "$stage/data/." "$to"
else
    mv -fT "$stage/data" "$to"
fi
"""


async def serve(stream: Stream, call: Call) -> None:
    """Send the archive of the path `from`, or store the one that follows at the path `to`."""
    request, _ = await stream.receive()
    script, path = (_FROM, request["from"]) if "from" in request else (_TO, request["to"])
    path = path if path.startswith("/") else f"./{path}"  # No option, whatever it begins with.
    if (replica := call.assignment(call.fence)) and replica["spec"].get("image"):
        way = "from" if "from" in request else "to"
        await _in_image(stream, call, [way, path, request.get("name", "")])
        return
    words = ["/bin/sh", "-c", _SETUP + script, "cp", path, request.get("name", "")]
    await run(stream, call, words)


async def _in_image(stream: Stream, call: Call, arguments: list[str]) -> None:
    """The program ends by itself, and cleans up, when its pipes are closed."""
    folder = container_folder(call.processes.folder, call.replica)
    while not (folder / "started").is_symlink():
        if call.fence not in call.processes.main_pids():
            raise Refused(f"{call.label}: its program is not running", code="not_running")
        await asyncio.sleep(0.01)
    program = Path(__file__).parents[1] / "containers" / "copy_program.py"
    with contextlib.closing(Stdio(None, None)) as stdio:
        stdin, stdout, stderr = stdio.theirs
        command = (find_interpreter(), "-S", "-P", str(program), str(folder), *arguments)
        child = await start_process(*command, stdin=stdin, stdout=stdout, stderr=stderr)
        stdio.hand_over()
        ended = start(child.wait())

        async def answer() -> None:
            await stdio.send_output(stream, ended)
            await stream.send({"exit": abs(await ended)})

        await first_of(stdio.take_input(stream), answer())
