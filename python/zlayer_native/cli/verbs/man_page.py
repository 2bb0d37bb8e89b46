"""Manual pages in roff, made from the commands' own help and from the keys of the configuration."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from typer.core import TyperCommand

from zlayer_native.cli.command_tree import KEEP_LINES, Command, leaves
from zlayer_native.node.config.environment import PREFIX
from zlayer_native.system.processes import exits
lazy from zlayer_native.node.config.display.reference import Key

#: Options that many verbs share; a page has them once.
_SHARED = ("--addr", "--context", "--token-file", "--ca", "--timeout", "--output", "--help")
_CODE = re.compile(r"`([^`]+)`")


def verb_page(program: str, verb: str, summary: str, command: Command, version: str) -> str:
    """Make the page of a verb, with all commands below it.

    Args:
        program: the program.
        verb: name of the verb.
        summary: what it is for, in one line.
        command: its command.
        version: version of the program.
    """
    runs = [
        (" ".join((program, *names)), subcommand) for names, subcommand in leaves(command, verb)
    ]
    parts = [_head(f"{program}-{verb}", 1, version, summary), ".SH SYNOPSIS"]
    for name, subcommand in runs:
        usage = " ".join(subcommand.collect_usage_pieces(_context(subcommand, name)))
        parts += [_bold(name) + " " + _escaped(usage), ".br"]
    shared: dict[str, str] = {}
    if len(runs) == 1:
        parts += [".SH DESCRIPTION", *_prose(command.help or "")]
        parts += [".SH OPTIONS", *_definitions(_options(*runs[0]))]
    else:
        parts += [".SH DESCRIPTION", *_prose(command.help or ""), ".SH COMMANDS"]
        for name, subcommand in runs:
            options = _options(name, subcommand)
            shared |= {flags: text for flags, text in options if _is_shared(flags)}
            own_options = [option for option in options if not _is_shared(option[0])]
            parts += [
                f".SS {_escaped(name)}",
                *_prose(subcommand.help or ""),
                *_definitions(own_options),
            ]
    if shared:
        parts += [".SH SHARED OPTIONS", *_definitions(list(shared.items()))]
    return _join_lines([*parts, *_exit_status(), ".SH SEE ALSO", _reference_to(program, 1)])


def program_page(program: str, summary: str, verbs: Sequence[tuple[str, str]], version: str) -> str:
    """Make the page of the program itself: its verbs, each of which has a page."""
    pages = [(f"{program}-{name}(1)", text) for name, text in verbs]
    environment = [
        (f"{PREFIX}ADDR, {PREFIX}CACERT", "Same as --addr and --ca."),
        (f"{PREFIX}CONTEXT", "Same as --context."),
        (f"{PREFIX}TOKEN_FILE, {PREFIX}TOKEN", "File with the API secret, or the secret itself."),
        (f"{PREFIX}OUTPUT, {PREFIX}TIMEOUT", "Same as --output and --timeout."),
        (f"{PREFIX}CONFIG", "The daemon's configuration file."),
        (f"{PREFIX}KEY, {PREFIX}BLOCK__KEY", f"Sets a configuration key; see {program}.conf(5)."),
        ("NO_COLOR", "Disables colours when set to a non-empty value."),
    ]  # fmt: skip
    return _join_lines(
        [
            _head(program, 1, version, summary),
            ".SH SYNOPSIS",
            f"{_bold(program)} COMMAND [ARGS]...",
            ".SH COMMANDS",
            *_definitions(pages),
            ".SH ENVIRONMENT",
            *_definitions(environment),
            *_exit_status(),
            ".SH SEE ALSO",
            _reference_to(f"{program}.conf", 5),
        ]
    )


def configuration_page(program: str, keys: Sequence[Key], version: str) -> str:
    """Make the page of the configuration file: every key."""
    listed = []
    for key in keys:
        default = "required" if key.required else f"default: {_format_value(key.default)}"
        modes = f"; mode {', '.join(key.modes)}" if key.modes else ""
        kind = ", ".join(filter(None, (key.kind, key.values)))
        listed.append((key.key, f"{key.text}\n\n{kind}; {default}; since {key.since}{modes}"))
    summary = "configuration of servers and workers"
    description = (
        f"A YAML, TOML or JSON file that `{program} server` and `{program} worker` take with "
        f"`--config`. A variable such as `{PREFIX}HTTP__BIND` overrides the file, and an option "
        f"overrides both. `{program} config validate` checks it.\n\n`[]` stands for an item of a "
        "list."
    )
    head = _head(f"{program}.conf", 5, version, summary)
    return _join_lines(
        [head, ".SH DESCRIPTION", *_prose(description), ".SH KEYS", *_definitions(listed)]
    )


def _format_value(value: object) -> str:
    return "none" if value is None or value in ({}, []) else str(value)


def _context(command: TyperCommand, name: str) -> Any:
    return command.context_class(command, info_name=name, help_option_names=["-h", "--help"])


def _options(name: str, command: TyperCommand) -> list[tuple[str, str]]:
    """Return flags and text of each option, as the help has them."""
    context = _context(command, name)
    records = (parameter.get_help_record(context) for parameter in command.get_params(context))
    return [record for record in records if record is not None]


def _is_shared(flags: str) -> bool:
    return any(option in flags.replace(",", " ").split() for option in _SHARED)


def _exit_status() -> Iterator[str]:
    yield ".SH EXIT STATUS"
    yield from _definitions([(str(code), text) for code, text in exits.MEANINGS.items()])


def _head(name: str, section: int, version: str, summary: str) -> str:
    # No date: the same version gives the same page, whenever it is made.
    title = f'.TH "{_escaped(name.upper())}" {section} "" "{_escaped(version)}"'
    return f"{title}\n.SH NAME\n{_escaped(name)} \\- {_escaped(summary.rstrip('.'))}"


def _reference_to(name: str, section: int) -> str:
    return f"{_bold(name)}({section})"


def _prose(text: str) -> Iterator[str]:
    """Yield paragraphs; those that keep their lines are set as they are."""
    for paragraph in text.split("\n\n"):
        if paragraph.startswith(KEEP_LINES):
            title, *lines = paragraph.removeprefix(KEEP_LINES).splitlines()
            yield from (".PP", _escaped(title), ".nf", *(_escaped(line) for line in lines), ".fi")
        else:
            yield from (".PP", _bold_code_spans(" ".join(paragraph.split())))


def _definitions(pairs: Sequence[tuple[str, str]]) -> Iterator[str]:
    for term, text in pairs:
        first, *more = text.split("\n\n")
        yield from (".TP", _bold(term), _bold_code_spans(" ".join(first.split())))
        for paragraph in more:
            yield from (".IP", _bold_code_spans(paragraph))


def _bold_code_spans(text: str) -> str:
    """Render text between backquotes in bold."""
    return _CODE.sub(r"\\fB\1\\fR", _escaped(text))


def _bold(text: str) -> str:
    return rf"\fB{_escaped(text)}\fR"


def _escaped(text: str) -> str:
    """Escape the characters that roff would interpret."""
    text = text.replace("\\", r"\e").replace("-", r"\-")
    return rf"\&{text}" if text.startswith((".", "'")) else text


def _join_lines(parts: Sequence[str]) -> str:
    return "\n".join(parts) + "\n"
