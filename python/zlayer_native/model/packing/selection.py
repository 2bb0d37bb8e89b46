"""Which files of a folder go into its artifact.

Paths here are absolute, and a folder's ends with a slash.
"""

import os
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.ignoring import Patterns, read_ignore_file
from zlayer_native.model.packing.repository import Repository, read_repository, to_git_path

#: The metadata of version control.
_METADATA = frozenset({".git", ".hg", ".svn", ".bzr", ".jj", ".pijul", "_darcs", ".fslckout"})
#: Files that mark their folder as an environment of venv, uv, virtualenv or conda.
_MARKERS = ("pyvenv.cfg", "conda-meta/history")
#: Folders that are left out unless a line of `.zlayerignore` names them.
_LOCAL = ("/.venv/", "/__pycache__/")


@dataclass(frozen=True)
class _Rules:
    """The ignore rules for one folder's entries. Later patterns override earlier ones."""

    repository: Repository = field(default_factory=Repository)
    git_patterns: tuple[Patterns, ...] = ()
    zlayer_patterns: tuple[Patterns, ...] = ()
    #: git ignores this folder.
    is_ignored: bool = False
    #: A `!` line includes everything in this folder.
    is_added: bool = False

    def git_ignores(self, path: str) -> bool:
        """Whether git would ignore a path that it doesn't track."""
        if self.is_ignored:
            return True
        untracked = self.repository.untracked
        # git's list does not distinguish an empty folder from an ignored one.
        if untracked is not None and (path in untracked or not path.endswith("/")):
            return path not in untracked
        return bool(_verdict(self.git_patterns, path))

    def below(self, folder: str, *, is_named: bool) -> _Rules:
        """Return the rules for a subfolder. `is_named` says whether a `!` line matches it."""
        is_ignored = self.git_ignores(folder)
        # In a list such as `/*`, `!/src/`, the second line only undoes the first.
        adds = is_named and (
            is_ignored or not any(p.has_line_against(folder) for p in self.zlayer_patterns)
        )
        return replace(self, is_ignored=is_ignored, is_added=self.is_added or adds)

    def by_patterns(self) -> _Rules:
        """Return rules that don't rely on git's list of untracked files."""
        return replace(self, repository=self.repository._replace(untracked=None))


def select(
    folder: Path,
    warn: Callable[[str], None],
    *,
    obeys_git: bool = True,
    skipped: Container[str] = (),
) -> Iterator[os.DirEntry[str]]:
    """Yield the files, links and folders to send. Their parent folders may not be yielded.

    Args:
        folder: the folder.
        warn: gets each warning.
        obeys_git: leave out what git ignores. `.zlayerignore` always applies.
        skipped: normalized paths that are left out, with everything below them.

    Raises:
        ConfigError: an ignore file is not valid, or the folder is a virtual environment.
        OSError: a folder can't be read.
    """
    root = _as_folder(folder)
    rules = _inherited_rules(folder, warn)
    waiting = [(root, rules if obeys_git else replace(rules, is_added=True))]
    while waiting:
        current, rules = waiting.pop()
        with os.scandir(current) as scan:
            entries = list(scan)
        rules = _with_folder_rules(rules, current, root, {entry.name for entry in entries}, warn)
        for entry in entries:
            if skipped and os.path.normpath(entry.path) in skipped:
                continue
            is_folder = entry.is_dir(follow_symlinks=False)
            path = to_git_path(entry.path) + ("/" if is_folder else "")
            is_excluded = _verdict(rules.zlayer_patterns, path)
            if is_excluded or (is_excluded is None and path.endswith(_LOCAL)):
                continue
            is_named = is_excluded is False
            is_tracked = rules.repository.tracks(path)
            is_kept = is_named or is_tracked or rules.is_added or not rules.git_ignores(path)
            if not is_kept and not (
                is_folder and any(p.names_below(path) for p in rules.zlayer_patterns)
            ):
                continue
            if kind := _forbidden_kind(entry):
                if is_named or is_tracked:
                    warn(f"{entry.path} is not sent: it is {kind}")
                continue
            if path == root + _MARKERS[0]:
                raise ConfigError(
                    f"{folder} is a virtual environment, which works only on this machine; give the"
                    " folder with your code, or list the environment's files in .zlayerignore"
                )
            if is_kept:
                yield entry
            if is_folder:
                waiting.append((path, rules.below(path, is_named=is_named)))


def including_line(folder: Path, name: str) -> str:
    """Return the `!` line of a `.zlayerignore` that includes a file below `folder`, or else ""."""
    file = folder / name
    top = [folder, *folder.parents][_depth_in_repository(folder)]
    for parent in (parent for parent in file.parents if parent.is_relative_to(top)):
        content, _ = read_ignore_file(parent / ".zlayerignore", lambda _: None)
        if line := Patterns(_as_folder(parent), content).deciding_line(to_git_path(file)):
            return line if line.startswith("!") else ""
    return ""


def _depth_in_repository(folder: Path) -> int:
    """Return how far below the top of its repository a folder is; 0 outside a repository."""
    ancestors = enumerate((folder, *folder.parents))
    return next((depth for depth, ancestor in ancestors if os.path.lexists(ancestor / ".git")), 0)


def _forbidden_kind(entry: os.DirEntry[str]) -> str | None:
    if entry.name in _METADATA:
        return "the metadata of version control"
    may_be_folder = entry.is_symlink() or entry.is_dir()
    if may_be_folder and any(os.path.lexists(f"{entry.path}/{name}") for name in _MARKERS):
        return "a virtual environment"
    return None


def _inherited_rules(folder: Path, warn: Callable[[str], None]) -> _Rules:
    """Return the rules from the folders above, up to the top of the repository."""
    ancestors = [*map(_as_folder, (folder, *folder.parents))]
    depth = _depth_in_repository(folder)
    rules = _Rules()
    is_excluded = False
    for level in range(depth, 0, -1):
        names = {".gitignore", ".zlayerignore"}
        if level == depth:
            names.add(".git")
        rules = _with_folder_rules(rules, ancestors[level], ancestors[0], names, warn)
        verdict = _verdict(rules.zlayer_patterns, ancestors[level - 1])
        rules = rules.below(ancestors[level - 1], is_named=verdict is False)
        is_excluded |= bool(verdict)
    # A user who names an excluded folder, such as ./dist, wants its contents.
    if is_excluded or (rules.is_ignored and not rules.is_added):
        rules = replace(rules, zlayer_patterns=())
    return (
        replace(rules.by_patterns(), git_patterns=(), is_ignored=False)
        if rules.is_ignored
        else rules
    )


def _with_folder_rules(
    rules: _Rules, folder: str, root: str, names: set[str], warn: Callable[[str], None]
) -> _Rules:
    """Add the rules from a folder's own ignore files. `names` are its entries."""
    if ".zlayerignore" in names:
        content, _ = read_ignore_file(Path(folder, ".zlayerignore"), warn)
        rules = replace(rules, zlayer_patterns=(*rules.zlayer_patterns, Patterns(folder, content)))
    is_submodule = folder in rules.repository.submodules
    if is_submodule and ".git" not in names:
        if not any(Path(folder).iterdir()):
            warn(f"the submodule {folder} is empty; run `git submodule update --init --recursive`")
        rules = rules.by_patterns()
    files = [Path(folder, ".gitignore")] if ".gitignore" in names else []
    is_top = ".git" in names and (is_submodule or not rules.repository.tracks(folder))
    if rules.is_added or (rules.is_ignored and not is_submodule):
        return rules
    if is_top:
        repository = read_repository(folder, max(folder, root, key=len), warn)
        # If git doesn't consider it a repository, the outer repository's patterns still apply.
        is_real = repository.untracked is not None or _looks_like_git_dir(Path(folder, ".git"))
        rules = _Rules(repository, () if is_real else rules.git_patterns, rules.zlayer_patterns)
        files = [*repository.ignore_files, *files]
    for file in files:
        content, is_read_by_git = read_ignore_file(file, warn)
        patterns = Patterns(folder, content, ignores_case=rules.repository.ignores_case)
        rules = replace(rules, git_patterns=(*rules.git_patterns, patterns))
        rules = rules if is_read_by_git else rules.by_patterns()
    return rules


def _looks_like_git_dir(git: Path) -> bool:
    return git.is_file() or os.path.lexists(git / "HEAD")


def _verdict(files: Sequence[Patterns], path: str) -> bool | None:
    for patterns in reversed(files):
        if (verdict := patterns.verdict(path)) is not None:
            return verdict
    return None


def _as_folder(path: Path) -> str:
    return to_git_path(path).rstrip("/") + "/"
