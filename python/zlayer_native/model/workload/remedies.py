"""Suggests the fix for a common failure, from its cause and the program's last output.

This reads messages that are written for people, so it only gives advice and decides nothing.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from zlayer_native.model.workload.python_symptoms import import_symptom, installation_symptom

#: The options of `zlayerd run` that are not named after their key.
_OPTIONS = {
    "exec": "COMMAND",
    "ports": "--port",
    "resources.cpu": "--cpu",
    "resources.devices": "--gpu",
    "resources.memory": "--memory",
}
#: The keys that `zlayerd run` has no option for.
_WITHOUT_OPTION = ("build", "extra_requirements", "python_version")


class Remedy(NamedTuple):
    """What to change.

    Attributes:
        text: the advice.
        key: the key of the service or job file that it is about.
    """

    text: str
    key: str


class _Rule(NamedTuple):
    #: A regular expression that is searched for in a failure's cause or in the program's output.
    #: `{0}` in the advice stands for the expression's group.
    pattern: str
    key: str
    #: The text of the advice. `{key}` stands for the file's key, or for the matching option of
    #: `zlayerd run`.
    advice: str
    #: Applies only if the declaration has none of these keys.
    unless: tuple[str, ...] = ()
    #: Applies only if the declaration has one of these keys, if any are given.
    only_with: tuple[str, ...] = ()

    def applies_to(self, declared: Mapping[str, Any]) -> bool:
        has_key = not self.only_with or any(map(declared.get, self.only_with))
        return has_key and not any(map(declared.get, self.unless))


#: The keys that bring a program's own files to the node.
_SHIPPING = ("artifact", "image", "workdir")
_NOT_SHIPPED = "your files are not on the node: send them with {artifact}"
_NOT_INSTALLED = "{0} is not installed on the node: check its name, or add its package to {key}"
_PORT_TAKEN = "stop the other process, or let the cluster choose a free port with `auto` in {key}"
_NO_MODULE = r"(?:No module named|Could not import module) ['\"]?(\w+)"
_NOT_LISTENING = r"waiting for the program to listen on \S+:([0-9]+)"
#: A line in which a server names its port, such as `Listening at: http://127.0.0.1:8080`.
_ANNOUNCED_PORT = (
    r"(?i)\b(?:listening|running|serving|server|started)(?: \w+)? (?:at|on)\b.*?"
    r"(?:\bport:? |(?:[a-z*\] ]|\.[0-9]+):)([0-9]{2,5})\b"
)
_SERVER_ERROR = r"(?:check got|answered) .HTTP/1\.[01] (5[0-9][0-9])"
_TRACEBACK_LINE = r'(?m)^Traceback \(most recent call last\):|^ +File ".+", line [0-9]+'

#: The first rule that matches applies.
_OF_CAUSE = (
    _Rule(
        r"could not start: working directory (.+): No such file",
        "workdir",
        "{0} does not exist on the node: correct {key}, or leave it out",
    ),
    _Rule(
        r"could not start: \S+ \(its arguments are left out\)",
        "exec",
        "give the program and each of its arguments as a separate word of {key}",
    ),
    _Rule(r"could not start: (?!/)\S*/\S+: No such file", "artifact", _NOT_SHIPPED, _SHIPPING),
    _Rule(
        r"could not start: (\S*/\S+): No such file",
        "exec",
        "{0}, or the interpreter in its #! line, is not on the node: check the path in {key}",
    ),
    _Rule(
        r"could not start: python: No such file",
        "exec",
        "the node has no program called python: use python3 in {key}",
        ("image",),
    ),
    _Rule(r"could not start: (\S+): No such file", "requirements", _NOT_INSTALLED, ("image",)),
    _Rule(r"could not start: (\S+): No such file", "exec", "the image has no {0}: check {key}"),
    _Rule(
        r"could not start: (\S+): Permission denied",
        "exec",
        "make {0} executable with chmod +x, or start {key} with its interpreter",
    ),
    _Rule(
        r"could not start: (\S+): it is not an executable file in the image",
        "exec",
        "if {0} is a mounted file, make your copy executable with chmod +x; otherwise check {key}",
        only_with=("artifact",),
    ),
    _Rule(
        r"could not start: (\S+): Exec format error",
        "exec",
        "give {0} a #! line, or start {key} with its interpreter",
    ),
    _Rule(r"there is no user (\S+)", "user", "create the account {0} on the node, or change {key}"),
    _Rule(
        r"requirements: there is no file (\S+)",
        "requirements",
        "{key} is a path in the artifact: put {0} there, and check that it is not ignored",
    ),
    _Rule(
        r"`python_version` asks for Python",
        "python_version",
        "install that version on the workers, as with `uv python install`, or change {key}",
    ),
    _Rule(
        r"the build exited with code",
        "build",
        "if the build needs a variable or secret of `env` or `env_from_secret`, mention it as $NAME"
        " in {key}: a build gets no others",
        only_with=("env", "env_from_secret"),
    ),
    _Rule(
        r"No solution found|No matching distribution",
        "requirements",
        "correct the names and versions in {key}",
    ),
    _Rule(
        r"(?:check got|answered) .HTTP/1\.[01] 400",
        "health",
        "the program refuses the probe's request: if it checks the host name, as Django does with"
        " ALLOWED_HOSTS, allow localhost, or set a Host among the headers of {key}",
    ),
    _Rule(
        r"(?:check got|answered) .HTTP/1\.[01] (4[0-9][0-9])",
        "health",
        "{key} needs a path that responds with a status below 400, and this one gives {0}; with"
        " `allow_4xx: true`, it accepts that status",
    ),
    _Rule(
        _SERVER_ERROR,
        "health",
        "the page that {key} requests fails with status {0}: correct the program or its settings",
    ),
    _Rule(r"port [0-9]+ is in use by another process", "ports", _PORT_TAKEN),
    _Rule(r"out of memory$", "resources.memory", "raise {key}, or make the program use less"),
    _Rule(r"^timed out$", "timeout", "raise {key}, or make the task shorter"),
    _Rule(r"label: wants ", "select", "correct {key}, or give a node this label"),
    _Rule(r"cpu: wants [^,]+, has", "resources.cpu", "lower {key}, or add a larger node"),
    _Rule(r"memory: wants [^,]+, has", "resources.memory", "lower {key}, or add a larger node"),
    _Rule(r"gpu: wants [^,]+, has", "resources.devices", "lower {key}, or add a node with GPUs"),
    _Rule(
        r"exit code 0$",
        "kind",
        "a service has to keep running: to run a program once, set {key} to job",
    ),
)

#: The rules that are matched against the output of a program that has exited with an error.
_OF_OUTPUT = (
    _Rule(
        r"No module named 'pkg_resources'",
        "extra_requirements",
        'a package needs an older setuptools: add "setuptools<81" to {key}',
    ),
    _Rule(
        r"No module named '((\w+)\.[\w.]+)'",
        "requirements",
        "{1} is there, but has no module {0}: check that name, and the packages and versions in"
        " {key}",
    ),
    _Rule(
        _NO_MODULE,
        "requirements",
        "if {0} is your own code, send it with {artifact}, and otherwise add its package to {key}",
        _SHIPPING,
    ),
    _Rule(_NO_MODULE, "requirements", "add the package that provides {0} to {key}"),
    _Rule(r"can't open file|cannot open \S+: No such file", "artifact", _NOT_SHIPPED, _SHIPPING),
    _Rule(
        r"can't open file '(?:[^']*/)?([^'/]+)'",
        "exec",
        "{0} is not at this path on the node: check {key}, and that the file is not ignored",
    ),
    _Rule(
        r"(?m)sh: (?:line )?[0-9]+: ([\w.-]+): (?:command )?not found$",
        "requirements",
        _NOT_INSTALLED,
        ("image",),
    ),
    _Rule(
        r"no such table: (\w+)",
        "exec",
        "the database lacks the table {0}: run the project's command that creates it, in {key} or"
        " in a job",
    ),
    _Rule(r"Address already in use", "ports", _PORT_TAKEN),
    _Rule(
        r"(?m)in __getitem__\n(?:.*\n){0,2}KeyError: '([A-Z][A-Z0-9_]*)'$",
        "env",
        "the program does not inherit your shell's variables: set {0} with {key}",
    ),
)


def remedy_for(
    cause: str,
    output: Sequence[str],
    declared: Mapping[str, Any],
    *,
    as_options: bool = False,
    has_exited: bool = False,
    is_final: bool = False,
) -> Remedy | None:
    """Return the likely fix for a failure; None if it is not a known one.

    Args:
        cause: what the cluster reports, such as `exit code 1`.
        output: the last lines that the program wrote.
        declared: the service or job.
        as_options: name the options of `zlayerd run` instead of the keys of a file.
        has_exited: the program is known to have exited, even if `cause` does not say so.
        is_final: the wait is over, so the program has had its time to start.
    """
    written = "\n".join(output)
    has_crashed = has_exited or "exit code" in cause or re.search(_TRACEBACK_LINE, written)
    waiting = re.search(_NOT_LISTENING, cause)
    # A program that has crashed listens on no port at all, and its output has the reason.
    if waiting and not has_crashed:
        return _port_remedy(waiting[1], written, declared, is_final=is_final)
    searches = [(rule, cause) for rule in _OF_CAUSE]
    of_output = [(rule, written) for rule in _OF_OUTPUT]
    if waiting or re.search(r"exit code [1-9]", cause):
        symptom = import_symptom(written)
        searches += of_output
    elif re.search(_SERVER_ERROR, cause):  # The output says more than the status.
        symptom = import_symptom(written)
        searches[:0] = of_output
    elif "the build exited" in cause:
        symptom = import_symptom(written)
    else:
        symptom = installation_symptom(cause, written)
    if symptom:
        return _python_remedy(symptom, declared, as_options=as_options)
    for rule, text in searches:
        if (match := re.search(rule.pattern, text)) and rule.applies_to(declared):
            if as_options and rule.key in _WITHOUT_OPTION:
                continue
            key = _OPTIONS.get(rule.key, f"--{rule.key}") if as_options else rule.key
            artifact = "`--artifact .`" if as_options else "`artifact: .`"
            advice = rule.advice.format(*match.groups(), key=f"`{key}`", artifact=artifact)
            return Remedy(advice, rule.key)
    return None


def _python_remedy(symptom: str, declared: Mapping[str, Any], *, as_options: bool) -> Remedy:
    alternative = "or update the package or code that fails"
    if declared.get("image"):
        return Remedy(f"{symptom}: use an image with another Python, {alternative}", "image")
    key = "`python_version`" + " in a job file" * as_options
    return Remedy(f"{symptom}: choose another Python with {key}, {alternative}", "python_version")


def _port_remedy(
    port: str, output: str, declared: Mapping[str, Any], *, is_final: bool
) -> Remedy | None:
    """Return the fix for a running program that does not listen on `port`."""
    announced = re.findall(_ANNOUNCED_PORT, output)
    is_given = any("${PORT_" in str(declared.get(key)) for key in ("exec", "args", "env"))
    edit = (
        "remove the address from its own settings, such as gunicorn's `bind`"
        if is_given
        else "pass it ${PORT_<NAME>}"
    )
    if announced and port not in announced:
        problem = f"the program says that it listens on port {announced[-1]}, not {port}"
    elif is_given and not is_final:  # It is probably still starting.
        return None
    else:
        problem = f"unless the program is slow to start, it listens on another port than {port}"
    return Remedy(f"{problem}: {edit}, or give its fixed port in `ports`", "ports")
