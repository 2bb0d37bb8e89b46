"""Recognises the failures that come from running code on a Python that it was not written for."""

import re
import sys

#: The standard modules that each release has removed.
_REMOVED_IN = {
    "3.9": ("dummy_threading",),
    "3.10": ("formatter", "parser", "symbol"),
    "3.11": ("binhex",),
    "3.12": ("asynchat", "asyncore", "distutils", "imp", "smtpd"),
    "3.13": (
        *("aifc", "audioop", "cgi", "cgitb", "chunk", "crypt", "imghdr", "lib2to3", "mailcap"),
        *("nis", "nntplib", "ossaudiodev", "pipes", "sndhdr", "spwd", "sunau", "telnetlib", "uu"),
        "xdrlib",
    ),
    "3.15": ("sre_compile", "sre_constants", "sre_parse"),
}
_MISSING_MODULE = re.compile(r"No module named '([\w.]+)'")
_MISSING_NAMES = (
    re.compile(r"cannot import name '(?P<name>\w+)' from '(?P<module>[\w.]+)'"),
    re.compile(r"Error: module '(?P<module>[\w.]+)' has no attribute '(?P<name>\w+)'"),
)
#: A traceback's frame, or the line that ends a traceback.
_TRACEBACK_PART = re.compile(r'(?m)^ +File "(.+)", line [0-9]+(?:, in (\S+))?$|^([\w.]+Error\b.*)')
_INSTALLED_FILE = re.compile(r"/(?:site|dist)-packages/(\w+)(?!.*__main__\.py)")
#: The errors of code that does not fit the interpreter. A missing setting, package or system
#: library has other ones.
_MISMATCH = re.compile(
    r"(?:Assertion|Attribute|Name|Syntax|System|Type|Value)Error|ImportError: .*undefined symbol"
)
_NO_INSTALLABLE_RELEASE = re.compile(
    r"Python version \([^)]*\) does not satisfy|no wheels with a matching Python"
    r"|incompatible with the project's Python|wheel for the current platform"
    r"|Failed to (?:download and )?build `[\w.-]+==|; this node uses [0-9.]+\. uv: "
)
_UNFINISHED_BUILD = re.compile(r"(?ms)^ *Building ([\w.-]+==\S+)$(?!.*Built \1)")


def installation_symptom(cause: str, output: str) -> str | None:
    """Describe how an installation fails for the version of Python; None if it does not."""
    # A replica's status has only the start of uv's message.
    message = " ".join(f"{cause} {output}".split()) if "uv: " in cause else cause
    if _NO_INSTALLABLE_RELEASE.search(message):
        return "a package may not support this node's Python"
    if build := _UNFINISHED_BUILD.search(output):
        return f"{build[1]} has no wheel for this node's Python, and its build has not finished"
    return None


def import_symptom(output: str) -> str | None:
    """Describe how a program fails for the version of Python; None if its output shows no sign."""
    for module in _MISSING_MODULE.findall(output):
        top = module.partition(".")[0]
        if release := next((item for item in _REMOVED_IN if top in _REMOVED_IN[item]), None):
            return f"Python {release} removed the module {top}"
        if top in sys.stdlib_module_names:
            return f"this Python lacks the standard module {module}"
        if module.endswith("six.moves"):  # Old copies of six use an import hook that is gone.
            return f"this version of {top} needs a Python before 3.12"
    for match in (match for pattern in _MISSING_NAMES for match in pattern.finditer(output)):
        if match["module"].partition(".")[0] in sys.stdlib_module_names:
            return f"this Python's standard library has no {match['module']}.{match['name']}"
    if package := _package_that_fails_to_import(output):
        return f"{package} is installed but fails to import, so it may not support this Python"
    return None


def _package_that_fails_to_import(output: str) -> str | None:
    """Return the installed package whose own top-level code has raised an error."""
    imported_file = ""
    for file, function, error in _TRACEBACK_PART.findall(output):
        if error:
            if _MISMATCH.match(error) and (package := _INSTALLED_FILE.search(imported_file)):
                return package[1]
            imported_file = ""
        elif function in ("<module>", ""):  # The frame of a syntax error names no function.
            imported_file = file
    return None
