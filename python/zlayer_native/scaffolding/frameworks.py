"""The rules that recognise a web framework, and return the command to serve it with.

To support another framework, add a function to `RULES`. It returns None if the project does not use
the framework, and raises `Unsure` if it would have to guess.
"""

import ast
import re
from collections.abc import Callable, Sequence
from dataclasses import replace

from zlayer_native.scaffolding.choosing import Choice, choose_app, choose_script
from zlayer_native.scaffolding.django_project import django
from zlayer_native.scaffolding.launch import (
    ADDRESS,
    GOOD_ANSWER,
    PORT,
    ROOT,
    Command,
    Launch,
    Unsure,
    gunicorn,
    uvicorn,
)
from zlayer_native.scaffolding.migrations import Import, find_migration, setup_warnings
from zlayer_native.scaffolding.packages import find_packages
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source, argument, last_name
from zlayer_native.scaffolding.web_apps import WebApp

_CHECKS_HOST = re.compile(r"(?m)^[^#\n]*\b(?:TrustedHostMiddleware|TRUSTED_HOSTS)\b")


def flask(project: Project) -> Launch | None:
    """Serve a Flask application with gunicorn."""
    if (found := choose_app(project, "Flask")) is None:
        return None
    app, choice = found
    imported = _import_of(project, app)
    words = gunicorn(f"{imported.module}:{imported.expression}", *imported.path)
    launch = _launch("Flask", choice, Command(words, imported.folder), "gunicorn")
    return _with_database_and_hosts(launch, project, app, imported)


def fastapi(project: Project) -> Launch | None:
    """Serve a FastAPI application with uvicorn."""
    if (found := choose_app(project, "FastAPI")) is None:
        return None
    app, choice = found
    if app.arguments:
        reason = f"uvicorn can't pass arguments to {app.name} in {app.source.path}"
        raise Unsure(f"{reason}: assign its result to a variable there", app.source)
    imported = _import_of(project, app)
    options = [word for folder in imported.path for word in ("--app-dir", folder)]
    options += [] if app.arguments is None else ["--factory"]
    words = uvicorn(f"{imported.module}:{app.name}", *options)
    launch = _launch("FastAPI", choice, Command(words, imported.folder), "uvicorn")
    return _with_database_and_hosts(launch, project, app, imported)


def streamlit(project: Project) -> Launch | None:
    """Serve a Streamlit script."""
    if not (pages := [source for source in project.sources if "streamlit" in source.imports]):
        return None
    scripts = [source for source in pages if source.path.parent.name != "pages"] or pages
    choice = choose_script(project, "Streamlit", scripts)
    command = _script_command(project, choice.source, "streamlit", "run")
    return under_streamlit(_launch("Streamlit", choice, command))


def gradio(project: Project) -> Launch | None:
    """Run a script that launches a Gradio interface."""
    if not any("gradio" in source.imports for source in project.sources):
        return None
    calls = {
        source: node
        for source in project.sources
        for node in source.nodes
        if isinstance(node, ast.Call) and last_name(node) == "launch"
    }
    if not calls:
        return None
    choice = choose_script(project, "Gradio", [*calls])
    launch = replace(
        _launch("Gradio", choice, _script_command(project, choice.source, "python")),
        healthy_within="2m",  # Such a script often loads a model first.
        env={"GRADIO_SERVER_NAME": ADDRESS, "GRADIO_SERVER_PORT": PORT, "PORT": PORT},
    )
    match argument(calls[choice.source], "server_port"):
        case ast.Constant(value=int(port)) as node:
            warning = (
                f"{choice.source.place(node)} fixes the port, so an update stops the old version"
                " first: remove server_port there, and write auto in `ports`"
            )
            return replace(launch, port=port, warnings=[warning])
    return launch


#: If two rules find applications that are equally near to the root, the first wins.
RULES: Sequence[Callable[[Project], Launch | None]] = (django, flask, fastapi, streamlit, gradio)


def web_launch(project: Project) -> Launch | None:
    """Return the launch of the web application nearest to the project's root, if there is one."""
    launches = []
    for rule in RULES:
        try:
            launches.append(rule(project))
        except Unsure as unsure:
            launches.append(unsure.launch)
    found = [(launch.source, launch) for launch in launches if launch and launch.source]
    if not found:
        return None
    source, first = min(found, key=lambda item: (item[0].depth, item[1].command is None))
    return replace(first, rivals=[*first.rivals, *(other for other, _ in found if other != source)])


def under_streamlit(launch: Launch) -> Launch:
    """Add the settings of `streamlit run`. Its pages are static, so the probe runs the script."""
    env = {
        "STREAMLIT_SERVER_ADDRESS": ADDRESS,
        "STREAMLIT_SERVER_PORT": PORT,
        "STREAMLIT_SERVER_HEADLESS": "true",
        "STREAMLIT_SERVER_SCRIPT_HEALTH_CHECK_ENABLED": "true",
    }
    health = {"http": "/_stcore/script-health-check", "every": "30s", "timeout": "1m"}
    return replace(launch, health=health, healthy_within="2m", env=env)


def _launch(framework: str, choice: Choice, command: Command, *servers: str) -> Launch:
    subject = f"the {framework} app in {choice.source.path}"
    packages = [framework.lower(), *servers]
    return Launch(subject, command, choice.source, "auto", packages=packages, rivals=choice.rivals)


def _import_of(project: Project, app: WebApp) -> Import:
    root, module = project.modules.import_path(app.source)
    expression = app.name if app.arguments is None else f"{app.name}({app.arguments})"
    # Relative paths start above a folder `src`, unless that folder has the files.
    has_files = any((project.folder / root / name).is_dir() for name in ("static", "templates"))
    if root.name == "src" and not has_files:
        return Import(module, expression, root.parent, ["src"])
    return Import(module, expression, root, [])


def _with_database_and_hosts(
    launch: Launch, project: Project, app: WebApp, imported: Import
) -> Launch:
    migration = find_migration(project, app, imported)
    warnings = [] if migration else [*setup_warnings(project, app)]
    used = project.modules.reached_from(app.source)
    if checker := next((source for source in used if _CHECKS_HOST.search(source.text)), None):
        warnings.append(f"{checker.path} checks the host name: allow localhost and 127.0.0.1 there")
        launch = replace(launch, health=GOOD_ANSWER)
    return replace(launch, migration=migration, warnings=warnings)


def _script_command(project: Project, script: Source, *program: str) -> Command:
    """Run a script from the folder of its project files, as its relative paths expect."""
    file = find_packages(project, script).file
    folder = file.parent if file and script.path.is_relative_to(file.parent) else ROOT
    return Command([*program, str(script.path.relative_to(folder))], folder)
