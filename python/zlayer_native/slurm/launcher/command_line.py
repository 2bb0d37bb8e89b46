"""The syntax that `sbatch`, `salloc` and `srun` share, and their help."""

from __future__ import annotations

from zlayer_native.slurm.launcher.options import OF_COMMAND, Option
from zlayer_native.slurm.launcher.plan import Refusal

#: Maximum length of user input that an error message quotes.
_QUOTED_MAX = 60
_OLD_NAMES = {"cpu_bind": "cpu-bind", "mem_bind": "mem-bind", "tasks-per-node": "ntasks-per-node"}
#: The shortest abbreviation of each option that `srun` accepts although it is ambiguous.
_SRUN_ABBREVIATIONS = {
    "constraint": "con", "dependency": "de", "distribution": "di", "external-launcher": "ext",
    "gpu-bind": "gpu-", "help": "he", "input": "i", "label": "l", "preserve-env": "pr",
    "quiet": "qu", "threads-per-core": "th", "time": "ti", "unbuffered": "u",
}  # fmt: skip


def quoted(word: str) -> str:
    """Quote user input for an error message, truncating it if necessary."""
    return repr(word if len(word) <= _QUOTED_MAX else f"{word[:_QUOTED_MAX]}…")


def take_option(command: str, words: list[str]) -> tuple[Option, str]:
    """Remove the first option from `words`, and return it with its value.

    Raises:
        Refusal: the command has no such option, or its value is missing.
    """
    word = words.pop(0)
    if word.startswith("--"):
        flag, mark, value = word.partition("=")
        option = _long_option(command, flag)
        attached = value if mark else None
    else:
        option = _short_option(command, word)
        attached = word[2:] or None
        if attached and option.value == "none":  # Such as -WQ.
            words.insert(0, f"-{attached}")
            attached = None
    if attached is not None and option.value == "none":
        raise Refusal(f"--{option.name}: takes no value")
    if attached is None and option.value == "required":
        if not words:
            raise Refusal(f"--{option.name}: its value is missing")
        attached = words.pop(0)
    return option, attached or ""


def _long_option(command: str, flag: str) -> Option:
    options, name = OF_COMMAND[command], flag.removeprefix("--")
    if option := options.get(name) or options.get(_OLD_NAMES.get(name, "")):
        return option
    begun = [known for known in options if known.startswith(name)]
    if len(begun) == 1:
        return options[begun[0]]
    for known in begun if command == "srun" else ():
        if name.startswith(_SRUN_ABBREVIATIONS.get(known, known)):
            return options[known]
    import difflib

    near = begun[:3] or difflib.get_close_matches(name, options, 1)
    advice = f"; did you mean --{' or --'.join(near)}?" if near else ""
    raise Refusal(f"{quoted(flag)} is not an option of {command}{advice}")


def _short_option(command: str, word: str) -> Option:
    for option in OF_COMMAND[command].values():
        if option.letter and option.letter == word[1:2]:
            return option
    raise Refusal(f"{quoted(word)} is not an option of {command}")


def help_text(command: str, arguments: str, summary: str) -> str:
    """Return the text of `--help`."""
    import textwrap

    paragraphs = [f"Usage: {command} [OPTIONS] {arguments}", summary]
    for title, treatment in (("Options", "honoured"), ("Ignored", "ignored")):
        names = (
            name for name, option in OF_COMMAND[command].items() if option.treatment == treatment
        )
        paragraphs.append(f"{title}: --{', --'.join(names)}")
    return "\n\n".join(textwrap.fill(text, 80, break_on_hyphens=False) for text in paragraphs)
