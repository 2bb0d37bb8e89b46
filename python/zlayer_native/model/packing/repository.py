"""Lists a repository's files with git."""

import contextlib
import os
import subprocess
import sys
import unicodedata
from collections.abc import Callable
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import NamedTuple

#: Seconds for git to read its index or settings, and to apply the ignore files.
_GIT_SECS, _MATCHING_SECS = 60, 5
#: Keeps git from running programs that a repository's own settings name: a file system monitor,
#: hooks, and helpers that fetch objects.
_NO_PROGRAMS = ("--no-pager", "-c", "core.fsmonitor=", "-c", "core.hooksPath=/dev/null")
_NO_FETCH = {"GIT_ALLOW_PROTOCOL": "", "GIT_NO_LAZY_FETCH": "1"}


class Repository(NamedTuple):
    """A repository's files and ignore settings. Paths are absolute, and a folder's ends in a slash.

    Attributes:
        tracked: files in the index, and their folders; in lower case with `ignores_case`.
        untracked: files that git would add, and their folders; None if git failed to list them.
        submodules: the submodules' folders.
        ignore_files: files that apply in addition to `.gitignore`; a later one overrides an earlier
            one.
        ignores_case: `core.ignoreCase`.
    """

    tracked: AbstractSet[str] = frozenset()
    untracked: AbstractSet[str] | None = None
    submodules: AbstractSet[str] = frozenset()
    ignore_files: tuple[Path, ...] = ()
    ignores_case: bool = False

    def tracks(self, path: str) -> bool:
        """Whether the index has this file, or a file in this folder."""
        return (path.lower() if self.ignores_case else path) in self.tracked


def read_repository(top: str, part: str, warn: Callable[[str], None]) -> Repository:
    """List the folder `part` of the work tree `top`. If git fails, warn and continue without it."""
    settings: dict[str, str] = {}
    tracked: list[str] = []
    submodules = set()
    untracked = None
    only = ("--", part[len(top) :] or ".")
    try:
        settings = dict(
            setting.partition("\n")[::2] for setting in git_lines(top, "config", "-z", "--list")
        )
        for line in git_lines(top, "ls-files", "-z", "-t", "--stage", *only):
            facts, _, name = line.partition("\t")
            is_submodule = facts[2:].startswith("160000")
            tracked.append(f"{name}/" if is_submodule else name)
            if is_submodule:
                submodules.add(f"{top}{name}/")
            if facts[0] == "S" and not os.path.lexists(top + name):
                warn(f"{top} is a sparse checkout: files that are not checked out are not sent")
        others = ("ls-files", "-z", "--others", "--exclude-standard", *only)
        untracked = _with_folders(top, git_lines(top, *others, secs=_MATCHING_SECS))
    except subprocess.TimeoutExpired as error:
        warn(_without_git(top, f"no answer within {error.timeout:.0f} s", bool(tracked)))
    except subprocess.CalledProcessError as error:
        message = (
            " ".join(error.stderr.decode(errors="replace").split())
            or f"exit code {error.returncode}"
        )
        warn(_without_git(top, message[:400], bool(tracked)))
    except OSError as error:
        warn(_without_git(top, f"it can't be run: {error.strerror}", bool(tracked)))
    ignores_case = is_true(settings.get("core.ignorecase", "no"))
    known = _with_folders(top, tracked)
    known = {path.lower() for path in known} if ignores_case else known
    return Repository(known, untracked, submodules, _ignore_files(top, settings), ignores_case)


def commit_of(folder: Path) -> str:
    """Return the commit of a folder's work tree, with `-dirty` if it differs; empty without one."""
    folder = folder.resolve()
    with contextlib.suppress(OSError, subprocess.SubprocessError, StopIteration):
        top = str(
            next(parent for parent in (folder, *folder.parents) if (parent / ".git").exists())
        )
        # Comparing files would run the repository's filters.
        keys = git_lines(top, "config", "-z", "--list", "--name-only")
        disable_filters = [
            word for key in keys if key.startswith("filter.") for word in ("-c", f"{key}=")
        ]
        if all(word.count("=") <= 1 for word in disable_filters):
            options = ("-z", "--porcelain=v2", "--branch", "--ignore-submodules=dirty")
            lines = git_lines(top, *disable_filters, "--no-optional-locks", "status", *options)
            commit = next(line.split()[-1] for line in lines if line.startswith("# branch.oid "))
            is_dirty = not all(line.startswith("# ") for line in lines)
            if commit != "(initial)":
                return f"{commit}-dirty" if is_dirty else commit
    return ""


def is_true(setting: str) -> bool:
    """Whether git reads a setting's value as true."""
    return setting.lower() in ("", "true", "yes", "on", "1")


def _without_git(top: str, reason: str, knows_tracked: bool) -> str:
    loss = "" if knows_tracked else ", also to tracked files"
    return f"git did not list {top} ({reason}); its ignore files are applied without it{loss}"


def git_lines(top: str, *arguments: str, secs: float = _GIT_SECS) -> list[str]:
    """Run git in a work tree, and return the parts of its output that end with NUL."""
    # In a hook, GIT_DIR and GIT_INDEX_FILE are those of the repository that runs the hook.
    variables = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("GIT_") or name.startswith("GIT_CONFIG_")
    }
    result = subprocess.run(  # noqa: S603 - paths come after `--`, or are absolute
        ["git", *_NO_PROGRAMS, "-C", top, "--work-tree=.", "--literal-pathspecs", *arguments],  # noqa: S607
        env=variables | _NO_FETCH | {"GIT_CEILING_DIRECTORIES": str(Path(top).parent)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=secs,
        check=True,
    )
    return normalize_unicode(
        result.stdout.decode(sys.getfilesystemencoding(), "surrogateescape")
    ).split("\0")[:-1]


def normalize_unicode(text: str) -> str:
    """Normalize names as git does. macOS may list an accent separately from its letter."""
    return unicodedata.normalize("NFC", text) if sys.platform == "darwin" else text


def to_git_path(path: str | Path) -> str:
    """Return a path as git spells it, with slashes."""
    return normalize_unicode(str(path).replace(os.sep, "/"))


def _with_folders(top: str, names: list[str]) -> set[str]:
    paths: set[str] = set()
    for name in names:
        while name and top + name not in paths:
            paths.add(top + name)
            name = name[: name.rfind("/", 0, -1) + 1]
    return paths


def _ignore_files(top: str, settings: dict[str, str]) -> tuple[Path, ...]:
    """Return the user's and the repository's ignore file, which apply even if git can't run."""
    default_file = f"{os.environ.get('XDG_CONFIG_HOME') or '~/.config'}/git/ignore"
    user_file = os.path.expanduser(settings.get("core.excludesfile", default_file))  # noqa: PTH111 - never raises
    folder = Path(top, ".git")
    # In a submodule or a linked work tree, `.git` is a file that points to the git folder. That
    # folder's `commondir` may in turn point to a folder that several work trees share.
    for pointer in ("", "commondir"):
        with contextlib.suppress(OSError), (folder / pointer).open("rb") as file:
            named = os.fsdecode(file.readline(4200)).removeprefix("gitdir: ").rstrip("\r\n")
            folder = (folder / pointer).parent / named.replace("\0", "")
    return Path(top, user_file), folder / "info/exclude"
