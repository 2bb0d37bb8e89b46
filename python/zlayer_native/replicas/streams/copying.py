"""The kind `cp`: the replica's own `tar`, run as its commands are: with its rights alone."""

from __future__ import annotations

from zlayer_native.replicas.streams.call import Call
from zlayer_native.replicas.streams.commands import run
from zlayer_native.streams.stream import Stream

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
stage=$(mktemp -d "$folder/.zlayer-XXXXXX")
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
    words = ["/bin/sh", "-c", _SETUP + script, "cp", path, request.get("name", "")]
    await run(stream, call, words)
