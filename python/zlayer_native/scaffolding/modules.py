"""Follows the imports between a project's own files."""

import ast
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from zlayer_native.scaffolding.sources import Source, last_name, texts_in


class Modules:
    """A project's files, as the modules that they are to each other."""

    def __init__(self, sources: Iterable[Source]) -> None:
        self._by_path = {source.path: source for source in sources}
        self._imported: dict[Source, list[Source]] = {}

    def find(self, importer: Source, module: str, level: int = 0) -> Source | None:
        """Return the file that an import means, if it is the project's.

        Args:
            importer: the file with the import.
            module: the dotted name, without leading dots.
            level: the number of leading dots.
        """
        folders = [*importer.path.parents]
        # An absolute import starts outside of packages, unless the file is run as a script.
        roots = folders[level - 1 : level] if level else sorted(folders, key=self._is_package)
        for root in (*roots, *[PurePosixPath("src")] * (not level)):
            path = root.joinpath(*module.split("."))
            for file in (path / "__init__.py", PurePosixPath(f"{path}.py")):
                if (source := self._by_path.get(file)) and (level or source is not importer):
                    return source
        return None

    def imported_by(self, source: Source) -> list[Source]:
        """Return the files that a file imports directly, including their packages."""
        if source not in self._imported:
            found = (self.find(source, *name) for name in _imported_names(source))
            packages = (self._by_path.get(folder / "__init__.py") for folder in source.path.parents)
            files = dict.fromkeys(filter(None, (*found, *packages)))
            self._imported[source] = [file for file in files if file is not source]
        return self._imported[source]

    def reached_from(self, first: Source) -> list[Source]:
        """Return a file, and all that importing it may import."""
        reached, seen = [first], {first}
        for source in reached:
            reached += (new := [item for item in self.imported_by(source) if item not in seen])
            seen.update(new)
        return reached

    def import_path(self, source: Source) -> tuple[PurePosixPath, str]:
        """Return the folder that has to be on `sys.path` to import a file, and the module."""
        root = self._root_of(source)
        module = ".".join(source.path.relative_to(root).with_suffix("").parts)
        return root, module.removesuffix(".__init__")

    def _root_of(self, source: Source) -> PurePosixPath:
        folders = [*source.path.parents]
        # A relative import needs a package around the file, even without `__init__.py`.
        if source.path.name == "__init__.py" or "." in source.imports:
            folders = folders[1:] or folders
        # The absolute imports show where names start, since `__init__.py` files may mislead.
        names = {name for file in self.reached_from(source) for name in file.imports}

        def imports_found(folder: PurePosixPath) -> int:
            inside = (path for path in self._by_path if path.is_relative_to(folder))
            tops = {path.relative_to(folder).parts[0].removesuffix(".py") for path in inside}
            return len(names & tops)

        return max(folders, key=lambda item: (imports_found(item), not self._is_package(item)))

    def _is_package(self, folder: PurePosixPath) -> bool:
        return bool(folder.parts) and folder / "__init__.py" in self._by_path


def _imported_names(source: Source) -> Iterator[tuple[str, int]]:
    """Yield the names that may be modules, each with its number of leading dots."""
    for node in source.nodes:
        if isinstance(node, ast.Import):
            yield from ((alias.name, 0) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = node.module or ""
            yield module, node.level
            yield from ((f"{module}.{alias.name}".strip("."), node.level) for alias in node.names)
        elif isinstance(node, ast.Call) and last_name(node) == "from_object":  # Flask's settings.
            for name in texts_in(node):
                yield from ((name, 0), (name.rpartition(".")[0] or name, 0))
