"""Which files of a folder are sent: git's own answer on generated trees, and our additions."""

import os
import random
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.requirements import require
from tests.unit.model.packing.trees import opened, tree
from zlayer_native.errors import ConfigError
from zlayer_native.model.packing import repository
from zlayer_native.model.packing.packing import pack

NAMES = [
    *["a", "b", "ab", "abc", "a.py", "b.py", "A.PY", "x.log", "lib", "z", "-", "1", "é", "a b"],
    *["a ", " a", "#a", "!a", "[a]", "]", "a\\b", "*", "?", ":(top)a", "a\nb", "\udce9", "--all"],
]
PIECES = [
    *["a", "b", "ab", "lib", "z", ".py", ".log", "é", "*", "*", "*", "?", "??", " ", "\\ ", "\\"],
    *["[ab]", "[!a]", "[^a-c]", "[z-a]", "[]]", "[a-]", "[", "[a/]", "[\\]]", "[--1]", "\\*"],
    *["[[:alpha:]]", "[[:punct:][:digit:]]", "[![:upper:]]", "[[:no:]]", "[[:a]", "\\#", "\\!"],
]


@pytest.fixture(autouse=True)
def home(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    require(git="git")
    for name in [name for name in os.environ if name.startswith(("GIT_", "XDG_"))]:
        monkeypatch.delenv(name)
    folder = tmp_path_factory.mktemp("home")
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    settings = "[user]\nname=a\nemail=a@example.com\n[protocol]\nallow=always\n"
    return tree(folder, {".gitconfig": settings, ".config/git/ignore": ""})


def git(folder: Path, *arguments: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)
    return os.fsdecode(done.stdout)


def committed(folder: Path, names: str, later: dict[str, str] | None = None) -> Path:
    git(tree(folder, dict.fromkeys(names.split(), "")), "init", "-q", "--template=")
    git(folder, "add", ".")
    git(folder, "commit", "-qm", "first")
    return tree(folder, later or {})


def listed(folder: Path) -> set[str]:
    return set(git(folder, "ls-files", "-zco", "--exclude-standard").split("\0")[:-1])


def sent(folder: Path) -> set[str]:
    with opened(folder) as archive:
        return {one.name for one in archive if not one.isdir()}


def code(folder: Path) -> str:
    """What is sent apart from hidden files, with a slash after an empty folder."""
    with opened(folder) as archive:
        names = {one.name + "/" * one.isdir() for one in archive}
    ends = {one for one in names if sum(other.startswith(one) for other in names) == 1}
    return " ".join(sorted(one for one in ends if "/." not in f"/{one}"))


def patterns(dice: random.Random) -> str:
    def part() -> str:
        kind = dice.random()
        if kind < 0.5:
            return "**" if kind < 0.15 else dice.choice(NAMES[:9])
        # Before version 2.52, git reads `a**/` as `a` and `**/`, against its own manual.
        return "".join(dice.choices(PIECES, k=dice.randint(1, 3))).replace("**", "*?*")

    def line() -> str:
        path = "/".join(part() for _ in range(dice.choice([1, 1, 1, 2, 2, 3])))
        start, end = ["", "", "", "!", "!", "/", "!/", "#"], ["", "", "", "", "/", " ", "\r"]
        return dice.choice(start) + path + dice.choice(end)

    return "\n".join(line() for _ in range(dice.randint(1, 8))) + "\n"


def generate(root: Path, dice: random.Random) -> None:
    folders = [root]
    for _ in range(150):
        path = dice.choice(folders) / dice.choice(NAMES)
        if os.path.lexists(path):
            continue
        if (kind := dice.random()) < 0.15:
            path.mkdir()
            folders.append(path)
        elif kind < 0.2:
            path.symlink_to(".")
        else:
            path.touch()
    for folder in [root, *dice.choices(folders, k=4)]:
        (folder / ".gitignore").write_text(patterns(dice) + "!/kept\n")
    (root / "kept").touch()


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "30"))))
def test_generated_trees_give_the_files_that_git_lists(
    tmp_path: Path, home: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    dice = random.Random(seed)
    generate(tmp_path, dice)
    outside = sent(tmp_path)
    git(tmp_path, "init", "-q", "--template=")
    assert outside == listed(tmp_path)
    tree(tmp_path, {".git/info/exclude": patterns(dice)})
    tree(home, {".config/git/ignore": patterns(dice)})
    expected, with_git = listed(tmp_path), pack(tmp_path)
    assert not with_git.warnings
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(home))
        assert sent(tmp_path) == expected
        assert pack(tmp_path).sha256 == with_git.sha256
    git(tmp_path, "add", "--force", "*[pk]*")
    assert sent(tmp_path) == listed(tmp_path)


def test_tracked_files_go_and_deleted_or_ignored_ones_do_not(tmp_path: Path, home: Path) -> None:
    later = dict.fromkeys(["new", "lib/built", "lib/more/built", "logs/a.log", "own", "key"], "")
    later |= {".gitignore": "lib/\n*.log", ".git/info/exclude": "key"}
    committed(tmp_path, "main gone lib/util", later)
    tree(home, {"ignored": "own"})
    git(tmp_path, "config", "core.excludesFile", "~/ignored")
    (tmp_path / "gone").unlink()
    (tmp_path / "empty").mkdir()
    assert code(tmp_path) == "empty/ lib/util logs/ main new"


def test_submodules_and_nested_repositories_have_their_own_rules(tmp_path: Path) -> None:
    library = committed(tmp_path / "library", "code.log")
    app = committed(tmp_path / "app", "main", {".gitignore": "*.log\nignored/"})
    git(app, "submodule", "add", str(library), "sub")
    git(app, "commit", "-qm", "second")
    tree(app, {"sub/new": "", "sub/key": "", ".git/modules/sub/info/exclude": "key"})
    committed(app / "nested", "old.txt", {".gitignore": "*.txt", "new.txt": "", "a.log": ""})
    committed(app / "ignored", "file")
    assert code(app) == "main nested/a.log nested/old.txt sub/code.log sub/new"
    assert not [name for name in sent(app) if ".git" in name.split("/")]
    git(tmp_path, "clone", "app", "clone")
    assert code(tmp_path / "clone") == "main sub/"
    assert "git submodule update" in pack(tmp_path / "clone").warnings[0]


def test_a_subfolder_of_a_linked_work_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = committed(tmp_path / "first", "a*/main ab/other", {".git/info/exclude": "key"})
    git(first, "worktree", "add", "../second")
    folder = tree(tmp_path / "second/a*", {"key": "", "new": ""})
    monkeypatch.setenv("GIT_DIR", str(committed(tmp_path / "of-a-hook", "key") / ".git"))
    assert (code(folder), pack(folder).warnings) == ("main new", [])
    monkeypatch.setenv("PATH", "")
    assert code(folder) == "main new"


def test_a_sparse_checkout_is_named(tmp_path: Path) -> None:
    git(
        committed(tmp_path, "app/main docs/page"), "sparse-checkout", "set", "--sparse-index", "app"
    )
    assert code(tmp_path) == "app/main"
    assert "sparse checkout" in pack(tmp_path).warnings[0]
    assert not pack(tmp_path / "app").warnings


def test_a_folder_that_git_ignores_whole_is_sent_by_its_own_patterns(tmp_path: Path) -> None:
    later = {".git/info/exclude": "out/\n*.js", "out/dist/.gitignore": "*.map"}
    committed(tmp_path, "out/dist/old", later | {"out/dist/a.js": "", "out/dist/a.map": ""})
    assert code(tmp_path / "out/dist") == "a.js old"


def test_names_are_compared_as_the_repository_says(tmp_path: Path) -> None:
    committed(tmp_path, "Main", {".gitignore": "*.log", "A.LOG": ""})
    git(tmp_path, "config", "core.ignoreCase", "true")
    (tmp_path / "Main").rename(tmp_path / "main")
    assert code(tmp_path) == "main"


@pytest.mark.parametrize("fault", ["index", "owner", "missing"])
def test_a_git_failure_gives_a_warning_and_sends_no_ignored_files(
    tmp_path: Path, home: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    later = {".gitignore": "a", ".git/info/exclude": "b", "a": "", "b": "", "c": ""}
    committed(tmp_path, "main", later)
    tree(home, {".config/git/ignore": "c"})
    if fault == "index":
        (tmp_path / ".git/index").write_text("damaged")
    elif fault == "missing":
        monkeypatch.setenv("PATH", "")
    elif os.geteuid() == 0:
        os.chown(tmp_path, 65534, 65534)
    else:
        pytest.skip("needs root")
    assert code(tmp_path) == "main"
    (warning,) = pack(tmp_path).warnings
    assert {"index": "index", "owner": "safe.directory", "missing": "be run"}[fault] in warning


@pytest.mark.parametrize("setting", ["core.fsmonitor", "remote.origin.uploadpack"])
def test_no_program_is_run_that_a_repository_names(tmp_path: Path, setting: str) -> None:
    app, mark = (
        committed(tmp_path / "app", "main", {".gitignore": "a", ".new": ""}),
        tmp_path / "ran",
    )
    # An ignore file that is in the index alone, and whose content a partial clone has to fetch.
    git(app, "update-index", "--add", "--cacheinfo", f"100644,{'1' * 40},.gitignore")
    git(app, "update-index", "--skip-worktree", ".gitignore")
    (app / ".gitignore").unlink()
    git(app, "config", "remote.origin.url", str(tmp_path))
    git(app, "config", "remote.origin.promisor", "true")
    git(app, "config", setting, f"touch {mark}; false")
    assert (code(app), mark.exists()) == ("main", False)
    usual = os.environ | {"GIT_NO_LAZY_FETCH": "0"}
    subprocess.run(["git", "ls-files", "-o", "--exclude-standard"], cwd=app, env=usual, check=False)
    assert mark.exists()


@pytest.mark.parametrize("is_repository", [False, True])
def test_a_pattern_with_many_stars_gets_its_answer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_repository: bool
) -> None:
    monkeypatch.setattr(repository, "_MATCHING_SECS", 0.2)
    name, deep = "a" * 200, "a/" * 60
    if is_repository:
        committed(tmp_path, f"{name}ab")
    lines = "*a" * 30 + "*b\n" + "**/a/" * 20 + "b"
    tree(tmp_path, dict.fromkeys([name, f"{name}b", f"{deep}b", f"{deep}c"], ""))
    tree(tmp_path, {".gitignore": lines})
    assert sent(tmp_path) - {".gitignore"} == {name, f"{deep}c", *[f"{name}ab"] * is_repository}


@pytest.mark.parametrize("is_repository", [False, True])
@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("main\nsrc/", "models/"),
        ("!*.pkl", "main models/m.pkl src/a"),
        ("!models/", "main models/m.pkl src/a"),
        ("!dist/\n*.map", "dist/js/a.js dist/x.pkl main models/ src/a"),
        ("!dist/js/a.js", "dist/js/a.js main models/ src/a"),
        ("!dist/**/*.map", "dist/js/a.map main models/ src/a"),
        ("!dist/js/none", "main models/ src/a"),
        ("/*\n!/src/", "src/a"),
        ("src/\n!src/a", "main models/"),
    ],
)
def test_zlayerignore_takes_out_and_adds(
    tmp_path: Path, lines: str, expected: str, is_repository: bool
) -> None:
    if is_repository:
        committed(tmp_path, "main")
    names = [
        "main",
        "src/a",
        "src/key",
        "models/m.pkl",
        "dist/x.pkl",
        "dist/js/a.js",
        "dist/js/a.map",
    ]
    rules = {".gitignore": "dist/\n*.pkl\nkey", ".zlayerignore": lines}
    assert code(tree(tmp_path, dict.fromkeys(names, "") | rules)) == expected


def test_environments_and_metadata_never_go(tmp_path: Path) -> None:
    names = "py311/pyvenv.cfg py311/lib/a conda/conda-meta/history .hg/a src/.svn/a venv/code"
    app = committed(tmp_path / "app", names, {".zlayerignore": "!py311/\n!.git"})
    (app / "linked").symlink_to(tree(tmp_path / "elsewhere", {"pyvenv.cfg": ""}))
    assert sent(app) == {".zlayerignore", "venv/code"}
    assert f"{app}/py311 is not sent: it is a virtual environment" in pack(app).warnings
    with pytest.raises(ConfigError, match="py311 is a virtual environment"):
        pack(app / "py311")


_LINES = "# Schlüssel\nkey\ncafé\n"
SAVED = {
    "bom": ("key\ncafé".encode("utf-8-sig"), False),
    "crlf": (_LINES.replace("\n", "\r\n").encode(), False),
    "cr": (_LINES.replace("\n", "\r").encode(), True),
    "utf-16": (_LINES.replace("\n", "\r\n").encode("utf-16"), True),
    "utf-16-be": (f"\ufeff{_LINES}".encode("utf-16-be"), True),
    "utf-32": (_LINES.encode("utf-32"), True),
    "comment in latin-1": ("# Schlüssel\n".encode("latin-1") + "key\ncafé\n".encode(), False),
}


@pytest.mark.parametrize("name", [".gitignore", ".zlayerignore"])
@pytest.mark.parametrize("saved", SAVED)
def test_an_ignore_file_holds_however_it_was_saved(tmp_path: Path, name: str, saved: str) -> None:
    content, confuses_git = SAVED[saved]
    (committed(tmp_path, "main", {"key": "", "café": ""}) / name).write_bytes(content)
    assert code(tmp_path) == "main"
    if name == ".gitignore":
        assert any(".gitignore:" in one for one in pack(tmp_path).warnings) == confuses_git
    shutil.rmtree(tmp_path / ".git")
    assert code(tmp_path) == "main"


UNCLEAR = {
    "no-bom": ("a\nkéy\n".encode("utf-16-le"), "1: this line is not UTF-8: save"),
    "latin-1": (_LINES.encode("latin-1"), "3: this line is not UTF-8: save"),
    "appended by powershell": (b"a\n# b" + "key\r\n".encode("utf-16-le"), "2: this line is not"),
    "appended by bash": ("a\r\n".encode("utf-16") + b"key\n", "2: encodings seem mixed: save"),
    "odd length": ("a\r\n".encode("utf-16") + b"keys\n", "2: byte 0x0a is not UTF-16-LE: save"),
    "long": (b"\n\n" + b"*" * 5000, "3: a pattern"),
}


@pytest.mark.parametrize(("content", "why"), UNCLEAR.values(), ids=UNCLEAR)
def test_an_ignore_file_that_is_unclear_is_refused(
    tmp_path: Path, content: bytes, why: str
) -> None:
    (tmp_path / ".zlayerignore").write_bytes(content)
    with pytest.raises(ConfigError, match=rf"\.zlayerignore:{why}"):
        pack(tmp_path)


def test_a_gitignore_that_is_a_link_holds(tmp_path: Path) -> None:
    committed(tmp_path, "main", {".dockerignore": "key", "key": ""})
    (tmp_path / ".gitignore").symlink_to(".dockerignore")
    assert code(tmp_path) == "main"
    assert "git does not follow a link" in pack(tmp_path).warnings[0]
