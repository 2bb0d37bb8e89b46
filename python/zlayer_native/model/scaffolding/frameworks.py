"""Finds a project's Flask, FastAPI or Django application, and the server to run it with."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import PurePosixPath
from typing import NamedTuple

from zlayer_native.model.scaffolding.launch import ADDRESS, PORT, Launch
from zlayer_native.model.scaffolding.project import Project
from zlayer_native.model.scaffolding.sources import Source

#: Among files at the same depth, these names win, in this order.
_USUAL_NAMES = ("wsgi", "asgi", "main", "app", "application", "server", "api", "__init__")
_LISTEN = ("--host", ADDRESS, "--port", PORT)
_DEVELOPMENT_SERVER = "this is {}'s development server; for production, use gunicorn"


class _App(NamedTuple):
    """An application object, or the function that creates one."""

    framework: str
    source: Source
    name: str
    is_factory: bool


def web_launch(project: Project) -> Launch | None:
    """Return the command for the project's web application; None if it has none."""
    if django := _django(project):
        return django
    apps = sorted((app for source in project.sources for app in _apps_in(source)), key=_rank)
    if not apps:
        return None
    app = apps[0]
    launch = (_flask if app.framework == "Flask" else _fastapi)(project, app)
    if other := next((other for other in apps if other.source != app.source), None):
        remark = f"{other.source.path} also has an app; change `exec` if you meant that one"
        launch = replace(launch, remarks=(*launch.remarks, remark))
    return launch


def _rank(app: _App) -> tuple[int, int, bool, bool]:
    path = app.source.path
    usual = _USUAL_NAMES.index(path.stem) if path.stem in _USUAL_NAMES else len(_USUAL_NAMES)
    return len(path.parts), usual, app.name not in ("app", "application"), app.is_factory


def _apps_in(source: Source) -> Iterator[_App]:
    if not re.search(r"\b(Flask|FastAPI)\b", source.text):
        return
    functions = [node for node in source.tree.body if isinstance(node, ast.FunctionDef)]
    factories = {
        function.name: framework
        for function in functions
        for node in ast.walk(function)
        if (framework := _callee_name(node)) in ("Flask", "FastAPI")
    }
    for node in source.tree.body:
        match node:
            case (
                ast.Assign(targets=[*_, ast.Name(id=name)], value=ast.Call() as call)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.Call() as call)
            ):
                framework = factories.get(_callee_name(call), _callee_name(call))
                if framework in ("Flask", "FastAPI"):
                    yield _App(framework, source, name, is_factory=False)
    for function in functions:
        if function.name in factories and len(function.args.args) == len(function.args.defaults):
            yield _App(factories[function.name], source, function.name, is_factory=True)


def _callee_name(node: ast.AST) -> str:
    """Return the name that a call invokes, such as `b` for `a.b()`; "" for any other node."""
    match node:
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)):
            return name
    return ""


def _import_path(project: Project, source: Source) -> tuple[str, str]:
    """Return the folder that has to be on `sys.path` to import a file, and its module's name."""
    paths = {other.path for other in project.sources}
    root, imports = source.path.parent, source.imports()
    if root.name and root / "__init__.py" not in paths and not imports.isdisjoint((".", root.name)):
        root = root.parent  # A package without `__init__.py`.
    while root.name and root / "__init__.py" in paths:
        root = root.parent
    module = ".".join(source.path.relative_to(root).with_suffix("").parts)
    return str(root), module.removesuffix(".__init__")


def _gunicorn(root: str, target: str) -> tuple[str, ...]:
    path = () if root == "." else ("--pythonpath", root)
    return ("gunicorn", *path, "--bind", f"{ADDRESS}:{PORT}", target)


def _uvicorn(root: str, target: str, *options: str) -> tuple[str, ...]:
    path = () if root == "." else ("--app-dir", root)
    return ("uvicorn", *path, *options, *_LISTEN, target)


def _flask(project: Project, app: _App) -> Launch:
    subject = f"the Flask app in {app.source.path}"
    root, module = _import_path(project, app.source)
    name = f"{app.name}()" if app.is_factory else app.name
    if project.requires("gunicorn") or project.requirements_file is None:
        command = _gunicorn(root, f"{module}:{name}")
        packages = () if project.requirements_file else ("flask", "gunicorn")
        return Launch(subject, command, "auto", packages=packages)
    target = module if root == "." else app.source.path
    command = ("flask", "--app", f"{target}:{name}", "run", *_LISTEN)
    return Launch(subject, command, "auto", remarks=(_DEVELOPMENT_SERVER.format("Flask"),))


def _fastapi(project: Project, app: _App) -> Launch:
    subject = f"the FastAPI app in {app.source.path}"
    root, module = _import_path(project, app.source)
    command = _uvicorn(root, f"{module}:{app.name}", *["--factory"] * app.is_factory)
    extras = ("all", "standard", "standard-no-fastapi-cloud-cli")
    has_server = project.requires("fastapi", *extras) or project.requires("fastapi-cli")
    packages = () if has_server else ("uvicorn",)
    if project.requirements_file is None:
        packages = ("fastapi", *packages)
    return Launch(subject, command, "auto", packages=packages)


def _django(project: Project) -> Launch | None:
    manage = next(
        (
            source.path
            for source in project.sources
            if source.path.name == "manage.py" and "django" in source.text
        ),
        None,
    )
    if manage is None:
        return None
    subject = f"the Django project of {manage}"
    remarks = [
        "add the host names that clients use to ALLOWED_HOSTS, and keep the database outside this"
        " folder: each version gets a fresh copy of the folder"
    ]
    if project.requires("gunicorn") and (module := _module_beside(project, manage, "wsgi.py")):
        command = _gunicorn(str(manage.parent), f"{module}:application")
    elif project.requires("uvicorn") and (module := _module_beside(project, manage, "asgi.py")):
        command = _uvicorn(str(manage.parent), f"{module}:application")
    else:
        command = ("python", str(manage), "runserver", "--noreload", f"{ADDRESS}:{PORT}")
        remarks.insert(0, _DEVELOPMENT_SERVER.format("Django"))
    packages = ("django",) if project.requirements_file is None else ()
    return Launch(subject, command, "auto", packages=packages, remarks=(*remarks,))


def _module_beside(project: Project, manage: PurePosixPath, file_name: str) -> str | None:
    """Return the module of the nearest file with this name, as `manage.py` would import it."""
    for source in project.sources:
        if source.path.name == file_name and source.path.is_relative_to(manage.parent):
            return ".".join(source.path.relative_to(manage.parent).with_suffix("").parts)
    return None
