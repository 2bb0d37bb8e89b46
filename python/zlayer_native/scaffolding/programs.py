"""Chooses the command that starts a project: from its Procfile, its framework or its scripts."""

import re
import shlex
from dataclasses import replace

from zlayer_native.scaffolding.frameworks import under_streamlit, web_launch
from zlayer_native.scaffolding.launch import PORT, Command, Launch, Unsure, listed
from zlayer_native.scaffolding.packages import find_packages
from zlayer_native.scaffolding.project import Project, setting
from zlayer_native.scaffolding.sources import Source
from zlayer_native.scaffolding.variables import reads_in

_USUAL_SCRIPTS = ("main.py", "app.py", "__main__.py", "run.py", "server.py")
_PORT_VARIABLE = re.compile(r"\$PORT\b|\$\{PORT(?::?-\d+)?}")
#: The port that a server listens on, as in `--port 8000` or `--bind 0.0.0.0:8000`.
_LISTENING_PORT = re.compile(
    r"(?<!\S)(--(?:server\.|http-|listen-)?port[ =]+"
    r"|(?:-b|--bind|--listen|runserver)[ =]+['\"]?[\w.*]*:)\d{2,5}\b"
)
#: What separates the commands of a line.
_SEPARATOR = re.compile(r"(&&|\|\||[;|]|(?<![<>])&(?!>))")
#: The process types that run all the time, if a Procfile has no `web`.
_LASTING_PROCESS = re.compile(
    r"(?:.*-)?(?:worker|bot|clock|scheduler|consumer|server|app|api|main)"
)
#: What only a shell understands, including a variable that is set before the command.
_SHELL_SYNTAX = re.compile(r"[$`;&|<>*?~#]|^\w+=")
#: The packages of the servers that a Procfile may name.
_SERVERS = re.compile(r"(?<![\w./-])(gunicorn|uvicorn|daphne|hypercorn|waitress|streamlit)\b")
#: Modules of programs that serve pages. Such a script needs a port, and maybe another command.
_WEB_MODULES = frozenset(
    {"aiohttp.web", "bottle", "dash", "django", "falcon", "fastapi", "flask", "gradio", "litestar"}
    | {"nicegui", "quart", "sanic", "starlette", "streamlit", "tornado", "uvicorn", "http.server"}
)


def main_launch(project: Project, *, is_job: bool) -> Launch:
    """Return the launch of the project's main service, or of its job."""
    try:
        return _script_launch(project) if is_job else _service_launch(project)
    except Unsure as unsure:
        return unsure.launch


def _service_launch(project: Project) -> Launch:
    processes = {kind: line for kind, line in project.processes.items() if kind != "release"}
    web = web_launch(project)
    if "web" in processes:
        return _procfile_web(project, processes["web"], web)
    if web is None and processes:
        if (kind := next(filter(_LASTING_PROCESS.fullmatch, processes), None)) is None:
            raise Unsure(
                f"the Procfile has no web or worker, and {listed(processes)} may be one-off"
            )
        command = procfile_command(processes[kind])
        return Launch(f"the Procfile's process {kind}", command, process=kind)
    return web or _as_service(project, _script_launch(project))


def _script_launch(project: Project) -> Launch:
    """Return the launch of the project's script."""
    scripts: list[str] = []
    if str(find_packages(project, None).file) == "pyproject.toml":
        for table in ("project.scripts", "tool.poetry.scripts"):
            scripts += setting(project.toml("pyproject.toml"), table, dict)
    if len(scripts) == 1:
        return Launch(f"the script {scripts[0]} of pyproject.toml", Command(scripts))
    if (source := _main_source(project)) is None:
        raise Unsure("can't tell how this project starts")
    if source.problem:
        raise Unsure(source.problem, source)
    package = source.path.parent
    is_package = source.path.name == "__main__.py" and len(package.parts) == 1
    arguments = ("-m", package.name) if is_package else (str(source.path),)
    return Launch(str(source.path), Command(["python3", *arguments]), source)


def procfile_command(line: str) -> Command:
    """Return a Procfile's command, which needs no shell if it uses no variable but `$PORT`."""
    if not _SHELL_SYNTAX.search(_PORT_VARIABLE.sub("", line)):
        try:
            return Command(shlex.split(_PORT_VARIABLE.sub(PORT, line)))
        except ValueError:
            pass  # The shell reports the open quote.
    return Command(line=line)


def _procfile_web(project: Project, line: str, web: Launch | None) -> Launch:
    """Return the launch of a Procfile's `web` process, with what its framework needs."""
    # With a port of its own, a new version can start before the old one stops.
    line = _with_port_variable(line)
    if re.search(r"\buvicorn [^;&|]*$", line) and "--port" not in line:
        line += " --port $PORT"
    servers = _SERVERS.findall(line)
    known = Launch("", None, web.source if web else None)
    if "streamlit" in servers:
        known = under_streamlit(known)
    elif web and web.command and not (servers and "streamlit" in web.packages):
        known = web
    is_told = _PORT_VARIABLE.search(line) or PORT in known.env.values()
    # Without an address of its own, gunicorn listens on `PORT`.
    if not (is_told or "gunicorn" in line or _reads(project.sources, "PORT")):
        reason = "the Procfile's process web does not listen on $PORT"
        if known.command is None:
            raise Unsure(reason)
        return replace(known, warnings=[*known.warnings, f"{reason}, so its command is not used"])
    return replace(
        known,
        subject="the Procfile's process web",
        command=procfile_command(line),
        port=known.port or "auto",
        env={**known.env, "PORT": PORT},
        packages=servers,
        process="web",
        rivals=(),
    )


def _with_port_variable(line: str) -> str:
    """Make the server of a line listen on `$PORT`. The other commands' ports are their peers'."""
    parts = _SEPARATOR.split(line)
    commands = [index for index in range(0, len(parts), 2) if parts[index].strip()] or [0]
    servers = [index for index in commands if _SERVERS.search(parts[index])]
    index = (servers or commands)[-1]
    if not _PORT_VARIABLE.search(parts[index]):
        parts[index] = _LISTENING_PORT.sub(r"\1${PORT}", parts[index], count=1)
    return "".join(parts)


def _as_service(project: Project, launch: Launch) -> Launch:
    """Give a script a port if it reads one."""
    used = project.modules.reached_from(launch.source) if launch.source else project.sources
    if _reads(used, "PORT_HTTP"):
        return replace(launch, port="auto")
    if _reads(used, "PORT"):
        return replace(launch, port="auto", env={"PORT": PORT})
    for module in sorted(_WEB_MODULES):
        imports = re.compile(rf"(?m)^\s*(?:from|import) {re.escape(module)}\b")
        if source := next((item for item in used if imports.search(item.text)), None):
            reason = f"{source.path} imports {module}, but reads no port from the variable PORT"
            raise Unsure(f"{reason}: make it do so, or give its port in `ports`", source)
    warning = "a service is restarted whenever it exits; `zlayerd new --job` is for one that ends"
    return replace(launch, warnings=[warning])


def _main_source(project: Project) -> Source | None:
    """Return the file that is evidently the project's program."""
    sources = [
        item for item in project.sources if item.path.name not in ("__init__.py", "manage.py")
    ]
    by_path = {str(source.path): source for source in sources}
    if usual := next((name for name in _USUAL_SCRIPTS if name in by_path), None):
        return by_path[usual]
    top_level = [source for source in sources if not source.depth]
    for candidates in (
        [source for source in top_level if source.main_block],
        top_level,
        [source for source in sources if source.path.name in _USUAL_SCRIPTS],
        [source for source in sources if source.main_block],
    ):
        if candidates:
            return candidates[0] if len(candidates) == 1 else None
    return None


def _reads(sources: list[Source], variable: str) -> bool:
    return any(read.name == variable for source in sources for read in reads_in(source))
