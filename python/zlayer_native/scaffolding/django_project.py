"""The rule for Django: its server, its migration, its static files and its allowed hosts."""

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from zlayer_native.scaffolding.launch import (
    ADDRESS,
    ANY_ANSWER,
    GOOD_ANSWER,
    PORT,
    Command,
    Launch,
    Unsure,
    gunicorn,
    uvicorn,
)
from zlayer_native.scaffolding.packages import find_packages
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source, last_name, texts_in
from zlayer_native.scaffolding.variables import reads_in

#: The apps that store uploads with a provider.
_REMOTE_STORAGE = re.compile("storages|cloudinary")
#: A module around the project's own, which serves the static files as `runserver` does.
_WITH_STATIC = """\
from {module} import application
from django.contrib.staticfiles.handlers import StaticFilesHandler
application = StaticFilesHandler(application)
"""
#: The same for names with a hash, which exist only among the collected files.
_WITH_COLLECTED = """\
from {module} import application
from django.conf import settings
from django.contrib.staticfiles.handlers import StaticFilesHandler
from django.views.static import serve
class Handler(StaticFilesHandler):
    def serve(self, request):
        return serve(request, self.file_path(request.path), settings.STATIC_ROOT)
application = Handler(application)
"""


class _Settings:
    """The assignments in a project's settings modules."""

    def __init__(self, sources: Sequence[Source]) -> None:
        self.sources = sources

    def statements(self, name: str) -> list[tuple[Source, ast.stmt]]:
        """Return the statements that set or extend a setting."""
        return [
            (source, node)
            for source in self.sources
            for node in source.nodes
            if isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign | ast.Expr)
            and any(isinstance(item, ast.Name) and item.id == name for item in _changed(node))
        ]

    def texts(self, name: str) -> list[str]:
        """Return the string literals in those statements."""
        return [text for _, node in self.statements(name) for text in texts_in(node)]

    def is_always(self, name: str, value: bool) -> bool:
        """Whether a setting is this constant, under no condition."""
        statements = self.statements(name)
        values = (getattr(node, "value", None) for _, node in statements)
        is_set = any(node in source.tree.body for source, node in statements)
        return is_set and all(
            isinstance(item, ast.Constant) and item.value is value for item in values
        )


def _changed(statement: ast.stmt) -> Iterator[ast.AST]:
    match statement:
        case ast.Assign(targets=targets):
            yield from (node for target in targets for node in ast.walk(target))
        case ast.AnnAssign(target=target) | ast.AugAssign(target=target):
            yield target
        case ast.Expr(value=ast.Call(func=ast.Attribute(value=target))):
            yield target


def django(project: Project) -> Launch | None:
    """Serve a Django project."""
    found = [item for item in project.sources if item.path.name == "manage.py"]
    if not (found := [item for item in found if "django" in item.text]):
        return None
    manage, *others = found
    if others and others[0].depth == manage.depth:
        raise Unsure(f"there are several Django projects: {manage.path}, {others[0].path}", manage)
    entries = {kind: _entry(project, manage, kind) for kind in ("wsgi", "asgi")}
    # manage.py often defaults to other settings than the server, and so to another database.
    defaults = (_settings_module(project, manage, item) for item in (entries["wsgi"], manage))
    modules = [*dict.fromkeys(filter(None, defaults))]
    first = project.modules.find(manage, modules[0]) if modules else None
    settings = _Settings(project.modules.reached_from(first) if first else project.sources)
    folder = manage.path.parent
    launch = Launch(
        f"the Django project of {manage.path}",
        None,
        manage,
        "auto",
        env={"DJANGO_SETTINGS_MODULE": modules[0]} if modules[1:] else {},
        settings=settings.sources,
        has_local_uploads=not any(map(_REMOTE_STORAGE.search, settings.texts("INSTALLED_APPS"))),
        warnings=[*_migration_warnings(project)],
    )
    if settings.statements("DATABASES"):
        migrate = ["python", "manage.py", "migrate", "--no-input"]
        if not all(_migrations_of(project, source).is_dir() for source in _models(project)):
            migrate.append("--run-syncdb")  # Creates the tables of apps without migrations.
        launch = replace(launch, migration=Command(migrate, folder))
    # With DEBUG on, Django and WhiteNoise find static files without their being collected.
    if settings.statements("STATIC_ROOT") and not settings.is_always("DEBUG", True):
        collect = ["python", "manage.py", "collectstatic", "--no-input"]
        launch = replace(launch, assets=Command(collect, folder))
    return _with_hosts(_with_server(launch, project, manage, entries, settings), settings)


def _settings_module(project: Project, manage: Source, entry: Source | None) -> str | None:
    """Return the settings module that a file names last, which is the default among several."""
    if entry is None or "DJANGO_SETTINGS_MODULE" not in entry.text:
        return None
    names = re.findall(r"""["'](\w+(?:\.\w+)+|settings)["']""", re.sub("#.*", "", entry.text))
    return next((name for name in reversed(names) if project.modules.find(manage, name)), None)


def _entry(project: Project, manage: Source, kind: str) -> Source | None:
    """Return the nearest `wsgi.py` or `asgi.py`."""
    files = (item for item in project.sources if item.path.name == f"{kind}.py")
    return next((item for item in files if item.path.is_relative_to(manage.path.parent)), None)


def _with_server(
    launch: Launch,
    project: Project,
    manage: Source,
    entries: dict[str, Source | None],
    settings: _Settings,
) -> Launch:
    folder, packages = manage.path.parent, find_packages(project, manage)
    wsgi, asgi = (
        entry and ".".join(entry.path.relative_to(folder).with_suffix("").parts)
        for entry in entries.values()
    )
    lacks_static = "django.contrib.staticfiles" in settings.texts("INSTALLED_APPS") and not any(
        re.search("(?i)whitenoise|servestatic", source.text)
        for source in (*settings.sources, *filter(None, entries.values()))
    )
    if asgi and packages.has("daphne"):
        words = ["daphne", "--bind", ADDRESS, "--port", PORT, f"{asgi}:application"]
    elif asgi and (not wsgi or (packages.has("uvicorn") and not packages.has("gunicorn"))):
        words = uvicorn(f"{asgi}:application")
    elif not wsgi:
        raise Unsure(f"{manage.path} has no wsgi.py or asgi.py below it", manage)
    elif lacks_static and "web" not in project.processes:
        words = gunicorn("with_static:application", "${REPLICA_FILES}")
        storages = [*settings.texts("STORAGES"), *settings.texts("STATICFILES_STORAGE")]
        is_hashed = launch.assets and any("Manifest" in text for text in storages)
        module = (_WITH_COLLECTED if is_hashed else _WITH_STATIC).format(module=wsgi)
        # Otherwise nothing reads the collected files, and `STATIC_ROOT` may even be None.
        assets = launch.assets if is_hashed else None
        launch = replace(launch, files={"with_static.py": module}, assets=assets)
    else:
        words = gunicorn(f"{wsgi}:application")
    if lacks_static and not launch.files:
        warning = "nothing serves the static files: add WhiteNoise to the project"
        launch = replace(launch, warnings=[*launch.warnings, warning])
    return replace(launch, command=Command(words, folder), packages=["django", words[0]])


def _with_hosts(launch: Launch, settings: _Settings) -> Launch:
    """Make sure that the probe reaches the views, and is not content with a refusal."""
    statements = settings.statements("ALLOWED_HOSTS")
    place = statements[0][0].place(statements[0][1]) if statements else "the settings"
    headers = {"X-Forwarded-Proto": "https"} if settings.statements("SECURE_SSL_REDIRECT") else {}
    health, warnings = dict(ANY_ANSWER), [*launch.warnings]
    variable = _hosts_variable(statements)
    allowed = {"*"} if variable else _local_hosts(settings)
    if not allowed:
        health = dict(GOOD_ANSWER)
        warnings.append(
            f"Django may refuse requests: add localhost and 127.0.0.1 to ALLOWED_HOSTS in {place},"
            " or give the service a `route` with an allowed host"
        )
    elif "*" not in allowed:
        headers |= {} if "localhost" in allowed else {"Host": "127.0.0.1"}
        if "127.0.0.1" not in allowed:
            warnings.append("ALLOWED_HOSTS lacks 127.0.0.1, so open the site as localhost")
        warnings.append(f"on other machines, add the site's host name to ALLOWED_HOSTS in {place}")
    if settings.is_always("SECURE_SSL_REDIRECT", True):
        warnings.append("SECURE_SSL_REDIRECT is on, so the site needs a `route` with HTTPS")
    health |= {"headers": headers} if headers else {}
    return replace(launch, health=health, env={**launch.env, **variable}, warnings=warnings)


def _local_hosts(settings: _Settings) -> set[str]:
    """Return those of `*`, `localhost` and `127.0.0.1` that are allowed under every condition."""
    everything = {"*", "localhost", "127.0.0.1"}
    by_default = everything - {"*"} if settings.is_always("DEBUG", True) else set()
    assigned = [
        (source, node)
        for source, node in settings.statements("ALLOWED_HOSTS")
        if isinstance(node, ast.Assign | ast.AnnAssign)
    ]
    allowed = everything if assigned else by_default
    # The module that imports the others overrides them, as does a later line without a condition.
    for source, node in sorted(assigned, key=lambda item: item[1].lineno):
        if source is assigned[0][0]:
            names = {name.lstrip(".") for text in texts_in(node) for name in re.split("[ ,]", text)}
            hosts = everything if "*" in names else names & everything if names else by_default
            allowed = hosts if node in source.tree.body else allowed & hosts
    return allowed


def _hosts_variable(statements: Sequence[tuple[Source, ast.stmt]]) -> dict[str, str]:
    """Return the variable that lists the allowed hosts, with the replica's own names."""
    for source, statement in statements:
        inside = [*ast.walk(statement)]
        calls = [node for node in inside if isinstance(node, ast.Call)]
        splits = [call for call in calls if last_name(call) in ("split", "list", "Csv")]
        for read in reads_in(source):
            if read.node in inside and splits and not read.conditions:
                split = splits[0]
                by = (
                    [*texts_in(ast.Tuple(split.args)), " "][0]
                    if last_name(split) == "split"
                    else ","
                )
                return {read.name: f"localhost{by}{ADDRESS}"}
    return {}


def _models(project: Project) -> list[Source]:
    files = (source for source in project.sources if source.path.name == "models.py")
    return [source for source in files if re.search(r"(?m)^class ", source.text)]


def _migrations_of(project: Project, models: Source) -> Path:
    return project.folder / models.path.parent / "migrations"


def _migration_warnings(project: Project) -> Iterator[str]:
    for source in _models(project):
        folder = _migrations_of(project, source)
        if (folder / "__init__.py").exists() and not any(folder.glob("[!_]*.py")):
            yield f"{source.path} has no migrations: run `python manage.py makemigrations`"
