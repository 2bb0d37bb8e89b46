"""Chooses among the files that may be a project's application."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from zlayer_native.scaffolding.launch import Unsure, listed
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.sources import Source
from zlayer_native.scaffolding.web_apps import AppFinder, WebApp, has_routes

#: Among files of one folder, these names win, in this order.
_USUAL_NAMES = (
    *("wsgi", "asgi", "streamlit_app", "main", "app", "application", "server", "run", "api"),
    *("home", "__init__"),
)


class Choice(NamedTuple):
    """The file that is taken to be the application, and the other candidates."""

    source: Source
    rivals: Sequence[Source]


def choose_script(project: Project, framework: str, sources: Sequence[Source]) -> Choice:
    """Choose the file that no other candidate imports, and that is nearest to the root.

    Raises:
        Unsure: several are equally likely.
    """
    imported = {item for source in sources for item in project.modules.reached_from(source)[1:]}
    entries = [source for source in sources if source not in imported] or sources
    first, *others = sorted(entries, key=lambda source: (source.depth, _name_rank(source)))
    for other in others:
        is_beside = other.path.parent == first.path.parent
        if other.depth == first.depth and (not is_beside or _name_rank(other) == _name_rank(first)):
            paths = listed(source.path for source in (first, *others))
            raise Unsure(f"there are several {framework} apps: {paths}", first)
    return Choice(first, others)


def choose_app(project: Project, framework: str) -> tuple[WebApp, Choice] | None:
    """Choose the module that has an application with all its routes; None if there is no app.

    Raises:
        Unsure: there is no such module, or several applications are equally likely.
    """
    apps = [*AppFinder(project, framework).apps()]
    if not apps:
        call = re.compile(rf"(?m)^[^#\n]*\b{framework}\(")
        if source := next((item for item in project.sources if call.search(item.text)), None):
            reason = f"{source.path} creates a {framework} app, but no module has it as a variable"
            raise Unsure(source.problem or reason, source)
        return None
    named = project.variables(".flaskenv").get("FLASK_APP", "").partition(":")[0]
    with_routes = [app for app in apps if has_routes(app)]

    def missed_routes(app: WebApp) -> list[Source]:
        reached = {*project.modules.reached_from(app.source)}
        same = (other.source for other in with_routes if other.origin == app.origin)
        return [source for source in same if source not in reached]

    def rank(app: WebApp) -> tuple[int, ...]:
        source = app.source
        return (
            len(missed_routes(app)),
            named not in (str(source.path), source.path.stem),
            app.arguments is not None and not source.main_block,  # Nothing calls this factory.
            source.depth,
            source != app.origin and _name_rank(source) == len(_USUAL_NAMES),
            _name_rank(source),
            app.name not in ("app", "application"),
        )

    best_of_origin = {app.origin: app for app in sorted(apps, key=rank, reverse=True)}
    by_source = {app.source: app for app in best_of_origin.values()}
    choice = choose_script(project, framework, [*by_source])
    app = by_source[choice.source]
    if missed := missed_routes(app):
        reason = f"{missed[0].path} adds routes, but {app.source.path} does not import it"
        raise Unsure(f"{reason}: import it there", app.source)
    return app, choice


def _name_rank(source: Source) -> int:
    name = source.path.stem.lower()
    return (*_USUAL_NAMES, name).index(name)
