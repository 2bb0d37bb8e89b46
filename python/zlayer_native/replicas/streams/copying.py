"""The stream kind `cp`: runs `tar` like any command in the replica, with only its rights.

An image may have no `tar`, so `containers/copy_program.py` stands in for it there, and
`kept/copy_program.py` for a task that has ended.
"""

import asyncio
import contextlib
import json
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.model.streams.frames import Head
from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.kept import reading
from zlayer_native.replicas.streams.call import Call
from zlayer_native.replicas.streams.commands import run
from zlayer_native.replicas.streams.stdio import Stdio
from zlayer_native.replicas.workdir import container_folder
from zlayer_native.system.archives.listing import Excludes
from zlayer_native.system.files import presence
from zlayer_native.system.processes import own_package
from zlayer_native.system.processes.interpreter import find_interpreter
from zlayer_native.system.supervision import first_of, start, start_process

#: Without the options, GNU tar would read `\t` in a name as a tab; other tars ignore them. The
#: caller parses tar's messages, so they must not be translated.
_SETUP = "unset CDPATH; export LC_ALL=C TAR_OPTIONS='--no-unquote --anchored'"
#: The shell's offset for the exit code of a process killed by a signal.
_SIGNALLED = 128

#: Writes an archive whose only top entry is $1, or its target if it is a link. The other arguments
#: are options. The `echo .` preserves a line break at the end of the name.
_FROM = """
[ -e "$1" ] || { printf '%s: no such file or folder in %s\\n' "${1#./}" "$PWD" >&2; exit 1; }
path=$(realpath "$1" && echo .) && path=${path%??} && shift &&
    cd "${path%/*}/" && exec tar -b 256 "$@" -cf - "./${path##*/}"
"""

#: Reads an archive with the entries `data` and, last, `complete`; then `data` becomes $1, or
#: $1/$2 if that is a folder. `partial` in place of `complete` follows files in `torn/`, each with
#: the name of a file in `data` that is not whole. The stage stays if something is mounted in it.
_TO = """
set -e
to=$1
if [ -d "$to" ]; then to=$to/$2; fi
if [ -d "$to" ]; then folder=$to; else folder=${to%/*}; fi
[ -d "$folder/" ] || { printf 'there is no folder %s\\n' "${folder#./}" >&2; exit 1; }
stage=$(mktemp -d "$folder/.zlayer-XXXXXX" 2>&1) ||
    { printf 'cannot write in %s: %s\\n' "${folder#./}" "${stage##*: }" >&2; exit 1; }
trap 'grep -qsF "/${stage##*/}" /proc/self/mountinfo || rm -rf "$stage"' EXIT
trap 'exit 1' TERM HUP PIPE
tar -C "$stage" -b 256 -xof -
if [ ! -e "$stage/complete" ]; then
    [ -e "$stage/partial" ]
    for torn in "$stage"/torn/*; do name=$(cat "$torn"; echo .); rm -f "$stage/data/${name%.}"; done
fi
if [ -d "$to" ] && [ -d "$stage/data" ]; then
    cp -RPlf "$stage/data/." "$to"
else
    mv -fT "$stage/data" "$to"
fi
"""


async def serve(stream: Stream, call: Call) -> None:
    """Send the archive of the path `from` or `left`, or store the one that follows at `to`."""
    request, _ = await stream.receive()
    excluded = Excludes(request.get("exclude", ())).patterns
    if "left" in request:
        await _copy_from_ended_task(stream, call, request, excluded)
        return
    direction = "from" if "from" in request else "to"
    path = request[direction]
    # So that a leading `-` isn't read as an option.
    path = path if path.startswith("/") else f"./{path}"
    arguments = excluded if direction == "from" else [request.get("name", "")]
    if (replica := call.assignment(call.fence)) and replica["spec"].get("image"):
        await _copy_in_container(stream, call, [direction, path, *arguments])
        return
    if direction == "from":  # Match below the top entry, at any depth.
        arguments = ["--exclude=./*/" + pattern.replace("\\", "\\\\") for pattern in excluded]
    script = _SETUP + (_FROM if direction == "from" else _TO)
    await run(stream, call, ["/bin/sh", "-c", script, "cp", path, *arguments])


async def _copy_in_container(stream: Stream, call: Call, arguments: list[str]) -> None:
    folder = container_folder(call.processes.folder, call.replica)
    while not presence.is_symlink(folder / "started"):
        if call.fence not in call.processes.main_pids():
            raise Refused(f"{call.label}: its program is not running", code="not_running")
        await asyncio.sleep(0.01)
    await _run_program(stream, "containers", [str(folder), *arguments])


async def _copy_from_ended_task(
    stream: Stream, call: Call, request: Head, excluded: list[str]
) -> None:
    job, task, fences = call.replica.rsplit(".", 2)[0], request["task"], request["fences"]
    fences = [fence for fence in fences if call.lanes is None or fence in call.lanes]
    root, name, ids = await reading.find(call.processes.kept, (job, task, fences), request["left"])
    with root:
        await _run_program(stream, "kept", [json.dumps([root.fd, name, ids, excluded])], root.fd)


async def _run_program(stream: Stream, package: str, arguments: list[str], *passed: int) -> None:
    """Run a package's `copy_program`. When its pipes close, it cleans up and exits by itself."""
    program = own_package.current(Path(__file__).parents[1] / package / "copy_program.py")
    with contextlib.closing(Stdio(None, None)) as stdio:
        stdin, stdout, stderr = stdio.theirs
        command = (find_interpreter(), "-S", "-P", str(program), *arguments)
        child = await start_process(
            *command, stdin=stdin, stdout=stdout, stderr=stderr, pass_fds=passed
        )
        stdio.hand_over()
        ended = start(child.wait())

        async def answer() -> None:
            await stdio.send_output(stream, ended)
            code = await ended
            await stream.send({"exit": code if code >= 0 else _SIGNALLED - code})

        await first_of(stdio.take_input(stream), answer())
