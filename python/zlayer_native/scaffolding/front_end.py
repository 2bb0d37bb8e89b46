"""Finds scripts and style sheets that the workers would lack, and the command that builds them.

A page without them still answers with status 200, so no probe would notice.
"""

import ast
import itertools
import re
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.selection import select
from zlayer_native.scaffolding.launch import Command
from zlayer_native.scaffolding.project import Project, setting
from zlayer_native.scaffolding.sources import Source, read_leniently, texts_in

#: A project with more files, such as a home folder, is not checked.
_FILES_MAX = 20_000
_TEMPLATE_SUFFIXES = (".html", ".jinja", ".jinja2", ".j2")
_COMMENT = re.compile(r"(?s)<!--.*?-->|\{#.*?#}|\{% *comment\b.*?endcomment *%}")
#: A static file in a template: after Django's tag, in `url_for`, or in a URL of the site itself.
_LINK = re.compile(
    r"""(?:\{% *static +["']|static["'], *(?:filename|path) *= *["']|(?:src|href)=["']/static/)"""
    r"""(?:\.?/)?([\w@./-]+\.(?:css|m?js))["'?]"""
)
#: A path through the folder that bundlers write, such as `../frontend/dist`.
_BUNDLE = re.compile(r"(?:[\w.-]*/)*(dist|build)(?:/[\w./-]*)?")
#: Folders with copies of other people's packages.
_LIBRARY_FOLDERS = frozenset({"node_modules", "static", "staticfiles", "vendor"})
#: The package manager and its command to install, by lock file.
_INSTALLERS = {
    "package-lock.json": ("npm", "ci"),
    "pnpm-lock.yaml": ("pnpm", "install"),
    "yarn.lock": ("yarn", "install"),
    "bun.lock": ("bun", "install"),
    "bun.lockb": ("bun", "install"),
}


class MissingAssets(NamedTuple):
    """Files that the pages need, and that the artifact lacks.

    Attributes:
        example: the first such file, and the file and line that need it.
        tool: the package manager that `build` runs.
        build: the commands that build the files; none if the project has no such script.
    """

    example: str
    tool: str = ""
    build: Sequence[Command] = ()


def find_missing_assets(project: Project, used: Sequence[Source]) -> MissingAssets | None:
    """Return what the templates, or the Python files in `used`, need in vain."""
    files = _artifact_files(project)
    manifest = next((file for file in files if _has_build_script(project, file)), None)
    missing = [*_missing_links(project, files, used)]
    missing += _missing_bundles(files, used) if manifest else []
    if not missing:
        return None
    if manifest is None:
        return MissingAssets(missing[0])
    locked = (words for lock, words in _INSTALLERS.items() if manifest.with_name(lock) in files)
    tool, install = next(locked, ("npm", "install"))
    steps = ([tool, install], [tool, "run", "build"])
    return MissingAssets(missing[0], tool, [Command(words, manifest.parent) for words in steps])


def _artifact_files(project: Project) -> list[PurePosixPath]:
    """Return the paths that `apply` sends, the shortest first; none if they can't be listed."""
    folder = project.folder.resolve()
    try:  # `apply` reports the warnings and errors.
        entries = [*itertools.islice(select(folder, lambda _: None), _FILES_MAX)]
    except ConfigError, OSError:
        return []
    if len(entries) == _FILES_MAX:
        return []
    paths = (PurePosixPath(Path(entry.path).relative_to(folder).as_posix()) for entry in entries)
    printable = (path for path in paths if str(path).isprintable())
    return sorted(printable, key=lambda path: (len(path.parts), path))


def _has_build_script(project: Project, file: PurePosixPath) -> bool:
    if file.name != "package.json" or not _LIBRARY_FOLDERS.isdisjoint(file.parts):
        return False
    try:
        return bool(setting(project.json(file), "scripts.build", str))
    except ConfigError:  # No package manager could run its scripts either.
        return False


def _missing_links(
    project: Project, files: Sequence[PurePosixPath], used: Sequence[Source]
) -> Iterator[str]:
    endings = {file.parts[start:] for file in files for start in range(len(file.parts))}
    # An installed app, such as `django.contrib.admin`, brings the files below its name.
    lists = (node for item in used for node in item.nodes if isinstance(node, ast.List | ast.Tuple))
    apps = {word for node in lists for text in texts_in(node) for word in text.split(".")}
    apps -= {source.path.parent.name for source in project.sources}
    for file in files:
        if file.suffix in _TEMPLATE_SUFFIXES and "templates" in file.parts:
            text = _COMMENT.sub(_line_breaks, read_leniently(project.folder / file))
            for link in _LINK.finditer(text):
                parts = PurePosixPath(link[1]).parts
                if parts not in endings and parts[0] not in apps:
                    line = text.count("\n", 0, link.start()) + 1
                    yield f"{file}:{line} needs {link[1]}"


def _line_breaks(comment: re.Match[str]) -> str:
    return "\n" * comment[0].count("\n")


def _missing_bundles(files: Sequence[PurePosixPath], used: Sequence[Source]) -> Iterator[str]:
    names = {file.name for file in files}
    for source in used:
        for node in source.nodes:
            text = node.value if isinstance(node, ast.Constant) else None
            if isinstance(text, str) and (path := _BUNDLE.fullmatch(text)) and path[1] not in names:
                yield f"{source.place(node)} needs {text}"
