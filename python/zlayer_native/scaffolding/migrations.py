"""Finds the command that creates or updates the tables of a Flask or FastAPI application."""

import ast
import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from zlayer_native.scaffolding.launch import Command
from zlayer_native.scaffolding.packages import find_packages
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source, last_name
from zlayer_native.scaffolding.web_apps import WebApp

_CREATES_TABLES = re.compile(r"(?:create|init|setup)_?(?:all|tables?|db|database)\w*")


class Import(NamedTuple):
    """How an application is imported.

    Attributes:
        module: its module.
        expression: the application within that module, such as `app` or `create_app()`.
        folder: the folder to start in.
        path: the additions to `sys.path`.
    """

    module: str
    expression: str
    folder: PurePosixPath
    path: Sequence[str]

    def command(self, *words: str, **variables: str) -> Command:
        """Return a command that can import the application."""
        variables |= {"PYTHONPATH": ":".join(self.path)} if self.path else {}
        assignments = [f"{name}={value}" for name, value in variables.items()]
        return Command([*["env"] * bool(assignments), *assignments, *words], self.folder)


def find_migration(project: Project, app: WebApp, imported: Import) -> Command | None:
    """Return the command that prepares the database, if the application does not do so itself."""
    used = project.modules.reached_from(app.source)
    if calls := [ast.unparse(call) for call in _main_calls(app.source) if _is_safe(app, call)]:
        statements = [f"from {imported.module} import *"]
        if "flask" in app.origin.imports:
            statements += [f"app = {imported.expression}"] * (imported.expression != "app")
            statements += ["app.app_context().push()"]
        return imported.command("python", "-c", "; ".join([*statements, *calls]))
    uses_flask_migrate = any("flask_migrate" in source.imports for source in used)
    if uses_flask_migrate and project.has(imported.folder / "migrations/env.py"):
        target = f"{imported.module}:{imported.expression}"
        return imported.command("flask", "db", "upgrade", FLASK_APP=target)
    uses_alembic = find_packages(project, app.source).has("alembic")
    creates_tables = any("create_all" in source.text for source in used)
    if uses_alembic and project.has(imported.folder / "alembic.ini") and not creates_tables:
        return imported.command("alembic", "upgrade", "head")
    return None


def setup_warnings(project: Project, app: WebApp) -> Iterator[str]:
    """Warn of code such as `flask init-db` or `init_db.py`, which may drop the tables."""
    used = project.modules.reached_from(app.source)
    scripts = [
        str(source.path)
        for source in project.sources
        if source not in used
        and (_CREATES_TABLES.fullmatch(source.path.stem) or any(_main_calls(source)))
    ]
    commands = [
        source.place(node)
        for source in used
        for node in source.nodes
        if isinstance(node, ast.FunctionDef)
        and _CREATES_TABLES.fullmatch(node.name)
        and "command" in map(last_name, node.decorator_list)
    ]
    for place in (*scripts, *commands, *map(app.source.place, _main_calls(app.source))):
        yield f"{place} creates the tables, but is not run: if it keeps the data, add it to `exec`"


def _main_calls(source: Source) -> Iterator[ast.Call]:
    """Yield the calls that create tables under `if __name__ == "__main__"`, which servers skip."""
    for node in (node for statement in source.main_block for node in ast.walk(statement)):
        if isinstance(node, ast.Call) and _CREATES_TABLES.fullmatch(last_name(node)):
            yield node


def _is_safe(app: WebApp, call: ast.Call) -> bool:
    """Whether a call may run at every start: the script does so too, or it only adds tables."""
    conditions = [node for node in app.source.around(call) if isinstance(node, ast.If | ast.IfExp)]
    return len(conditions) == 1 or last_name(call) == "create_all"
