"""Chooses the command that starts a project: from its Procfile, its framework or its scripts."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace

from zlayer_native.model.scaffolding.frameworks import web_launch
from zlayer_native.model.scaffolding.launch import PORT, Launch
from zlayer_native.model.scaffolding.project import Project
from zlayer_native.model.scaffolding.sources import Source

_USUAL_SCRIPTS = ("main.py", "app.py", "__main__.py", "run.py", "server.py")
_MAIN_GUARD = re.compile(r"""^if __name__ == ["']__main__["']""", re.MULTILINE)
_PORT_VARIABLE = re.compile(r"\$PORT\b|\$\{PORT(?::?-\d+)?}")
#: A port number in a command, as in `--port 8000` or `--bind 0.0.0.0:8000`.
_FIXED_PORT = re.compile(r"(?:--port[ =]|(?:[\d\s]|localhost):)(\d{2,5})\b")
#: What only a shell understands, including a variable that is set before the command.
_SHELL_SYNTAX = re.compile(r"[$`;&|<>*?~#]|^\w+=")


def service_launch(project: Project) -> Launch | None:
    """Return the command that runs the project as a service; None if that is unknown."""
    processes = project.processes
    processes.pop("release", None)
    launch = _procfile_web(project, processes["web"]) if "web" in processes else None
    launch = launch or web_launch(project)
    if launch is None and processes:
        kind = "web" if "web" in processes else next(iter(processes))
        launch = _procfile_launch(kind, processes[kind])
    if launch is None:
        return _script_launch(project, may_listen=True)
    if len(project.processes) > 1:
        remark = "this is one process of the Procfile; each other needs a service or job of its own"
        launch = replace(launch, remarks=(*launch.remarks, remark))
    return launch


def job_launch(project: Project) -> Launch | None:
    """Return the command that runs the project as a job; None if that is unknown."""
    return _script_launch(project, may_listen=False)


def _procfile_launch(kind: str, line: str) -> Launch:
    subject = f"the Procfile's process {kind}"
    if not _SHELL_SYNTAX.search(_PORT_VARIABLE.sub("", line)):
        try:
            return Launch(subject, tuple(shlex.split(_PORT_VARIABLE.sub(PORT, line))))
        except ValueError:
            pass  # The shell reports the open quote.
    return Launch(subject, ("sh", "-c", line))


def _procfile_web(project: Project, line: str) -> Launch | None:
    """Return the launch of a Procfile's `web` process; None if its port is unknown."""
    launch = _procfile_launch("web", line)
    if not _PORT_VARIABLE.search(line) and (fixed := _FIXED_PORT.search(line)):
        return replace(launch, port=int(fixed[1]))
    # Without an address of its own, gunicorn listens on `PORT`.
    if (
        _PORT_VARIABLE.search(line)
        or "gunicorn" in line
        or _reads_env_variable(project.sources, "PORT")
    ):
        return replace(launch, port="auto", reads_port_variable=True)
    return None


def _script_launch(project: Project, *, may_listen: bool) -> Launch | None:
    if len(project.scripts) == 1:
        (script,) = project.scripts
        launch = Launch(f"the script {script} of pyproject.toml", (script,))
    elif source := _main_source(project):
        package = source.path.parent
        is_package = source.path.name == "__main__.py" and len(package.parts) == 1
        arguments = ("-m", package.name) if is_package else (str(source.path),)
        launch = Launch(str(source.path), ("python3", *arguments))
    else:
        return None
    if not may_listen:
        return launch
    if _reads_env_variable(project.sources, "PORT_HTTP"):
        return replace(launch, port="auto")
    if _reads_env_variable(project.sources, "PORT"):
        return replace(launch, port="auto", reads_port_variable=True)
    remark = (
        "a service is restarted whenever it exits; `zlayerd new --job` is for a program that ends"
    )
    return replace(launch, remarks=(remark,))


def _main_source(project: Project) -> Source | None:
    """Return the file that is evidently the project's program."""
    sources = [
        item for item in project.sources if item.path.name not in ("__init__.py", "manage.py")
    ]
    by_path = {str(source.path): source for source in sources}
    if usual := next((name for name in _USUAL_SCRIPTS if name in by_path), None):
        return by_path[usual]
    top_level = [source for source in sources if len(source.path.parts) == 1]
    for candidates in (
        [source for source in top_level if _MAIN_GUARD.search(source.text)],
        top_level,
        [source for source in sources if source.path.name in _USUAL_SCRIPTS],
        [source for source in sources if _MAIN_GUARD.search(source.text)],
    ):
        if candidates:
            return candidates[0] if len(candidates) == 1 else None
    return None


def _reads_env_variable(sources: list[Source], variable: str) -> bool:
    pattern = re.compile(rf"""(?:environ(?:\.get)?|getenv)\s*[(\[]\s*["']{variable}["']""")
    return any(pattern.search(source.text) for source in sources)
