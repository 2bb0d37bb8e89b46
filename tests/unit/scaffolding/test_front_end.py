"""`zlayerd new` builds or names the scripts and style sheets that the workers would lack."""

from pathlib import Path

import pytest

from tests.unit.scaffolding.projects import FASTAPI, FLASK, django, new

PACKAGE = '{"scripts": {"build": "vite build"}}'
PAGE = "templates/base.html"
SCRIPT = "<script src=\"{{ url_for('static', filename='dist/a.js') }}\"></script>"


@pytest.mark.parametrize(
    ("files", "need"),
    [
        ({"app.py": FLASK, PAGE: f"<!--\n-->{SCRIPT}"}, f"{PAGE}:2 needs dist/a.js"),
        (
            {"app.py": FLASK, PAGE: SCRIPT, "static/dist/a.js": "", ".gitignore": "dist"},
            f"{PAGE}:1 needs dist/a.js",
        ),
        ({"main.py": FASTAPI, PAGE: "url_for('static', path='/a.css')"}, f"{PAGE}:1 needs a.css"),
        ({"main.py": FASTAPI, PAGE: '<link href="/static/a.css?v=1">'}, f"{PAGE}:1 needs a.css"),
        (
            django("APPS = ['shop']", **{"shop/apps.py": "", PAGE: "{% static 'shop/a.css' %}"}),
            f"{PAGE}:1 needs shop/a.css",
        ),
        ({"app.py": f"{FLASK}app.static_folder = 'ui/dist'"}, "app.py:3 needs ui/dist"),
    ],
)
def test_a_file_that_the_workers_lack_is_built(
    tmp_path: Path, files: dict[str, str], need: str
) -> None:
    written = new(tmp_path, {**files, "package.json": PACKAGE, "package-lock.json": ""})
    assert written.main["build"] == ["sh", "-c", "npm ci && exec npm run build"]
    assert need in written.warnings
    assert "the workers need npm" in written.warnings


def test_the_front_end_is_built_in_its_folder_before_django_collects_it(tmp_path: Path) -> None:
    files = {f"site/{name}": text for name, text in django("STATIC_ROOT = 'all'").items()}
    files |= {f"site/{PAGE}": "{% static 'a.js' %}", "ui/package.json": PACKAGE, "ui/yarn.lock": ""}
    assert new(tmp_path, files).main["build"][2] == (
        "cd site && (cd ../ui && yarn install) && (cd ../ui && yarn run build)"
        " && exec python manage.py collectstatic --no-input"
    )


@pytest.mark.parametrize(
    "others", [{}, {"package.json": "{"}, {"static/bootstrap/package.json": PACKAGE}]
)
def test_a_file_that_nothing_builds_is_named(tmp_path: Path, others: dict[str, str]) -> None:
    written = new(tmp_path, {"app.py": FLASK, PAGE: SCRIPT, **others})
    assert "build" not in written.main
    assert f"{PAGE}:1 needs dist/a.js, which the workers don't get" in written.warnings


@pytest.mark.parametrize(
    "files",
    [
        {"app.py": FLASK, PAGE: SCRIPT, "static/dist/a.js": ""},
        {"app.py": FLASK, PAGE: f"{{# {SCRIPT} #}}<script src='https://example.com/static/b.js'>"},
        {"app.py": f"{FLASK}app.static_folder = 'ui/dist'", "ui/dist/index.html": ""},
        django("APPS = ['django.contrib.admin']", **{PAGE: "{% static 'admin/a.css' %}"}),
    ],
)
def test_a_project_with_all_its_files_needs_no_npm(tmp_path: Path, files: dict[str, str]) -> None:
    written = new(tmp_path, {**files, "package.json": PACKAGE})
    assert "build" not in written.main
    assert "the workers don't get" not in written.warnings
