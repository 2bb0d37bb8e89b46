"""Classifies a failure of uv by its message, since the exit code doesn't show the cause."""

import re

from zlayer_native.replicas.preparing.failure import Blame, Failure

_TOOLS = r"(?:[\w./-]*[/-])?(?:gcc|g\+\+|cc|c\+\+|clang\+*|rustc|cargo|git|ssh|make)"
_MISSING_TOOL = re.compile(
    rf"Git executable not found|command '{_TOOLS}' failed: No such file|unable to execute '"
    rf"|No such file or directory: '{_TOOLS}'|\b{_TOOLS}: (?:command )?not found|Unknown compiler"
    r"|can't find Rust compiler|Rust package manager, is not installed|linker `cc` not found"
    r"|No CMAKE_\w+_COMPILER could be found|no acceptable C compiler|Python\.h: No such file"
)
_BLAMES: list[tuple[Blame, re.Pattern[str]]] = [
    ("disk", re.compile(r"No space left on device|quota exceeded", re.IGNORECASE)),
    (
        # An index or git host is unreachable or refuses this worker, or the machine has a fault.
        "node",
        re.compile(
            r"error sending request|Request failed after|HTTP status server error|dns error"
            r"|401 Unauthorized|403 Forbidden|client error \(4(?:07|08|21|25|29)"
            r"|Missing credentials|network timeout|operation timed out"
            r"|error decoding response body|body error"
            r"|Failed to download.*(?:Failed to (?:extract|unzip)|unexpected (?:EOF|end of file))"
            r"|fatal: (?:unable to access|could not read|Could not read from|Authentication failed"
            r"|early EOF|the remote end hung up|unable to (?:connect|look up))|RPC failed"
            r"|Could not resolve host|failure in name resolution|Network is unreachable"
            r"|Connection (?:refused|reset|timed out)|Too many open files|Cannot allocate memory"
            r"|Read-only file system|Input/output error|Killed signal terminated|\(SIGKILL\)"
        ),
    ),
    ("node", _MISSING_TOOL),
    (
        "unsupported",  # Another node may have another Python, platform, library or setting.
        re.compile(
            r"No interpreter found|incompatible with the project's Python|Required uv version"
            r"|current Python version \([^)]*\) does not satisfy|no wheels with a matching"
            r"|wheel for the current platform|lockfile's supported environments|\.h: No such file"
            r"|Failed to read `--find-links` directory: /|Failed to initialize cache"
        ),
    ),
]
_ERROR = re.compile(r"^\s*(?:error:|\u00d7)")
_DRAWING = re.compile(r"[\u00d7\u2500-\u257f\u25b6]|^\s*error:")
#: Characters kept from the start and from the end of a long message.
_HEAD, _TAIL = 400, 600


class MissingTool(Failure):
    """The node lacks git or a compiler."""


def is_error(line: str) -> bool:
    """Whether a line of uv's output begins an error."""
    return bool(_ERROR.match(line))


def failure_of(lines: list[str], blame: Blame) -> Failure:
    """Return a failure with uv's message. `blame` applies unless that indicates another cause."""
    begin = next((index for index, line in enumerate(lines) if is_error(line)), 0)
    plain = [" ".join(_DRAWING.sub("", line).split()) for line in lines[begin:]]
    message = " ".join(filter(None, plain))
    kind = Failure
    for matched_blame, pattern in _BLAMES:
        if pattern.search(message):
            blame = matched_blame
            kind = MissingTool if pattern is _MISSING_TOOL else Failure
            # A replica's status is short, so move the cause to the front.
            if len(message) > 200 and (cause := next(filter(pattern.search, plain[1:]), None)):
                message = f"{plain[0]} {cause}"
            break
    if len(message) > _HEAD + _TAIL:
        message = f"{message[:_HEAD]} ... {message[-_TAIL:]}"
    return kind(f"uv: {message}", blame)
