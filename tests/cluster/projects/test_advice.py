"""Every command that the product suggests works as printed, and leaves other projects alone.

The commands are collected from the source, so a new one is tested without being listed here.
"""

import contextlib
import itertools
import json
import re
import shlex
from collections.abc import Iterator
from typing import Any, get_args

import pytest

from tests.cluster.projects.suggestions import core_rows, python_texts, rust_texts, written_commands
from tests.cluster.projects.team import Person, team
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from zlayer_native import InvalidRequest, JobFailed, blocking
from zlayer_native._bridge.advice import advice_in
from zlayer_native.cli import command_tree
from zlayer_native.cli.main import command
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.model.generated.services import AdviceVerb
from zlayer_native.model.text import suggested, suggestion

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]

#: What a command is tried on, by its first words. Both projects have all of these.
SUBJECTS = {
    "service": "web",
    "service stop": "spare",
    "service start": "spare",
    "service rm": "idle",
    "app": "shop",
    "exec": "web",
    "cp": "web",
    "job": "train",
    "job retry": "broken",
    "job cancel": "queued",
    "job trigger": "again",
    "job rm": "old",
    "volume": "db.0.data",
    "secret": "key",
    "project": "lab",
    "": "7",
}
#: The expressions and placeholders that do not stand for the subject, with the values to try.
VALUES = {
    "{argument}": ["1"],
    "{which}": [" --run 1"],
    "{f' --run run' if run else ''}": [" --run 1"],
    "{task}": ["0"],
    "{name}{port}": ["{name}"],
    "{source}": ["train.0:model"],
    "{kind}.{key}": ["service.health", "job.timeout"],
    "{kind}": ["service", "job"],
    "{noun}": ["service", "job"],
    "{expect.role}": ["client"],
    "{subject.role}": ["server", "worker"],
    "{words[0]} …": ["true"],
    "--var {name}=VALUE": ["--var size=1"],
    "--fetch PATH -- COMMAND": ["--fetch made -- touch made"],
    "COMMAND": ["true"],
    "job apply -f FILE": ["job apply -f job.yaml"],
    "-f FILE": ["-f app/service.yaml"],
    "--from-folder {folder}": ["--from-folder passwords"],
    "--from-env {file}": ["--from-env .env"],
    "put {secret} FILE": ["put key"],  # `follow` names the file.
    "{FILE_NAME}": ["app/service.yaml"],
    "FOLDER": ["app"],
    "PATH": ["/data"],
    "RESOURCE=AMOUNT": ["gpu=8"],
    "SCOPE": ["read"],
    "PROJECT": ["lab"],
    "--project {project}": ["--project lab"],
    "--project {slot.project}": ["--project lab"],
    "HOST:PORT": ["127.0.0.1:1"],
}
#: Messages that only name a command or an option, as in "use `zlayerd job apply` for it".
NAMED = {
    "api-token create",
    "import",
    "ingress print",
    "init --keys",
    "job apply",
    "job rm",
    "raft add",
    "raft snapshot restore",
    "run --gang",
    "run -it",
    "sbatch",
    "secret put",
    "service apply",
    "volume import",
}
#: The last word of the commands about the cluster that change nothing. The others are only parsed.
READING = ("ls", "peers", "show", "status")
FILES = {
    "passwords/new-key": "first",
    ".env": "KEY=first",
    "zlayer.yaml": "name: first\nreplicas: 0\nexec: ['true']",
    "job.yaml": "name: new-job\nkind: job\nexec: ['true']",
    "app/service.yaml": "name: new\nreplicas: 0\nvars: {size: 0}\nexec: [echo, '${var.size}']",
}


def needs_other_data(words: list[str]) -> bool:
    """Whether it takes found data, an archive or a second node. test_volume_recovery runs those."""
    return words[0] == "volume" and bool({"--node", "--to"} & {*words})


def filled(template: str) -> Iterator[str]:
    """The commands that a template stands for."""
    for place, values in VALUES.items():
        if place in template:
            for value in values:
                yield from filled(template.replace(place, value))
            return
    words = template.split()
    subject = SUBJECTS.get(" ".join(words[:2])) or SUBJECTS.get(words[0], SUBJECTS[""])
    yield re.sub(r"\{[^{}]*\}|\b(?:ID|NAME|NODE)\b", subject, template)


def written() -> dict[str, str]:
    """The commands of messages, with example values."""
    found = written_commands().items()
    # The verb of `cli/run.py` is the one that was just typed.
    return {one: at for words, at in found if at != "cli/run.py" for one in filled(words)}


def as_printed(words: str, project: str, **options: str) -> list[str]:
    """A command as `zlayerd` prints it when it was called with a project and these options."""
    suggested.begin({f"--{flag}": value for flag, value in options.items()}, project, lambda: False)
    try:
        return shlex.split(suggested.completed(f"`zlayerd {words}`").strip("`"))[1:]
    finally:
        suggested.end()


def of_the_core(project: str) -> Iterator[tuple[Any, list[str]]]:
    """The core's advice about things of a project, as data and as words."""
    for row in core_rows():
        for words in filled(re.sub("PATH|FOLDER|RESOURCE=AMOUNT|HOST:PORT|ID", "-", row.words)):
            subject = dict(zip(row.words.split(), words.split(), strict=True))
            text = " ".join(subject[one] if "{" in one else one for one in row.words.split())
            text += f" --project {project}" * (row.about not in ("Cluster", "Project"))
            (advice,) = advice_in(f"`zlayerd {text}`")
            assert (advice["verb"], advice["needs_admin"]) == (row.verb, row.needs_admin)
            for one in filled(advice["command"].removeprefix("zlayerd ")):
                yield advice, shlex.split(one)


def test_all_suggested_commands_are_collected_from_the_source():
    assert sorted(row.verb for row in core_rows()) == sorted(get_args(AdviceVerb))
    outside = {place for place, text in rust_texts() if "zlayerd " in text}
    # Released messages, which the API and the command line complete like those of Python.
    assert outside == {"zlayer-core/src/command/refusal.rs"}, "add a row to advice/verbs.rs"
    bare = r"(?<!`)zlayerd (?:apply|cp|exec|job|run|secret|service|volume) "
    unquoted = {place for place, text in python_texts() if re.search(bare, text)}
    # A cluster without projects, verbs of other tools, and the comment of a file.
    assert unquoted <= {"cli/verbs/daemons/dev.py", "cli/main.py", "cli/verbs/ingress.py"}


def test_every_command_is_accepted_with_the_options_of_its_caller():
    leaves = {
        names: leaf
        for verb, module, _ in VERBS
        for names, leaf in command_tree.leaves(command_tree.load(module), verb)
    }
    options = {"addr": "http://127.0.0.1:1", "context": "prod", "token-file": "/dev/null"}
    core = {shlex.join(words): "the core" for _, words in of_the_core("lab")}
    faults = []
    for text, place in (written() | core).items():
        words = as_printed(text.removesuffix(" --help"), "lab", **options)
        names = next((one for one in leaves if one == tuple(words[: len(one)])), None)
        assert names, f"{place} suggests `zlayerd {text}`, which is no command"
        takes_context = any("--context" in one.opts for one in leaves[names].params)
        assert ("--context" in words) == takes_context, f"see _LOCAL in suggestion.py: {text}"
        if text not in NAMED:
            try:
                parent = command().context_class(command(), info_name="zlayerd")
                leaves[names].make_context(names[-1], words[len(names) :], parent=parent)
            except Exception as error:
                faults.append(f"{place} suggests `zlayerd {text}`: {error}")
    assert not faults, "\n".join([*faults, "complete these, or add their placeholders to VALUES"])


@pytest.fixture(scope="module")
def site():
    with team() as (cluster, admin):
        admin.ask("POST", "projects", {"name": "lab"})
        ada = admin.invite("ada", "lab")
        for person in (admin, ada):
            furnish(person)
        yield cluster, admin, ada


def furnish(person: Person) -> None:
    quick = {"exec": ["sleep", "3600"], "update": {"healthy_for": "0s"}}
    web = {"name": "web", "ports": {"http": "auto"}}
    services = [web, {"name": "spare"}, {"name": "db", "volumes": {"data": {}}}]
    changes = [person.api.services.apply(quick | one) for one in services]
    person.api.secrets.put("key", "first")
    idle = {"name": "idle", "exec": ["true"], "replicas": 0}
    person.ask("POST", "applications/shop/releases", {"declarations": [idle]})
    person.api.jobs.apply({"name": "queued", "exec": ["true"], "resources": {"cpu": 999}})
    for keys in (
        {"name": "train", "exec": ["touch", "model"], "outputs": ["model"]},
        {"name": "broken", "exec": ["false"]},
        {"name": "old", "exec": ["true"]},
        {"name": "again", "exec": ["true"]},
    ):
        with contextlib.suppress(JobFailed):
            person.api.jobs.wait(person.api.jobs.apply(keys), LONG_PATIENCE)
    for change in changes:
        person.api.services.wait(change, LONG_PATIENCE)
    person.api.services.wait(person.api.services.stop("db"), LONG_PATIENCE)


def contents(admin: Person, project: str) -> dict[str, Any]:
    """All that a command could change in a project."""

    def listed(kind: str, *keys: str) -> list[Any]:
        items = admin.ask("GET", f"{kind}?project={project}")["items"]
        return [[one["name"], *(one[key] for key in keys)] for one in items]

    events = admin.ask("GET", f"cluster/events?project={project}&class=audit&limit=500")["items"]
    return {
        "changes": [one["revision"] for one in events if one.get("service")],
        "services": listed("services", "version", "intent"),
        "jobs": listed("jobs", "version"),
        "secrets": listed("secrets", "version"),
        "volumes": listed("volumes"),
    }


def test_every_suggested_command_works_and_changes_no_other_project(site, tmp_path, monkeypatch):
    _, admin, ada = site
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)

    faults: list[str] = []

    def follow(person: Person, words: list[str], **env: str) -> None:
        # What a terminal would ask for.
        answers = {"rm": ["--yes"], "import": ["--yes"], "put": ["job.yaml"]}.get(
            "".join(words[1:2]), []
        )
        has_source = not {"--from-folder", "--from-env"}.isdisjoint(words)
        code, said = person.cli(*words, *answers * (not has_source), **env)
        faults.extend([f"zlayerd {shlex.join(words)}: {said}"] * (code != 0))

    def is_safe(words: list[str]) -> bool:
        verbs = [*itertools.takewhile(lambda word: not word.startswith("-"), words)]
        return "--project" in words or verbs[-1] in READING or verbs[:2] == ["project", "update"]

    # The caller's shell is in `default`. A member may follow what does not need an admin.
    before = contents(admin, "default")
    commands = {
        shlex.join(as_printed(text, "lab")): admin for text in written() if text not in NAMED
    }
    for advice, words in of_the_core("lab"):
        commands[shlex.join(words)] = admin if advice["needs_admin"] else ada
    # It comes last, because it removes the jobs that the others are tried on.
    sweep = shlex.join(as_printed("job rm --ended", "lab"))
    commands[f"{sweep} --wait"] = commands.pop(sweep)
    for text, person in commands.items():
        if is_safe(shlex.split(text)) and not needs_other_data(shlex.split(text)):
            follow(person, shlex.split(text))
    assert not faults, "\n".join(faults)
    assert contents(admin, "default") == before
    assert contents(admin, "lab")["volumes"] == [] != before["volumes"]

    # The other way round, for what changes something.
    eventually(lambda: ["old", 1] not in contents(admin, "lab")["jobs"], within=PATIENCE, what="rm")
    before = contents(admin, "lab")
    for advice, words in of_the_core("default"):
        is_change = words[1:2] not in (["ls"], ["ps"], ["inspect"]) and not needs_other_data(words)
        if advice["project"] == "default" and is_change:
            follow(admin, words, ZLAYERD_PROJECT="lab")
    assert not faults, "\n".join(faults)
    assert contents(admin, "lab") == before
    assert contents(admin, "default")["volumes"] == []


def test_http_python_and_the_cli_add_the_callers_options_to_advice(site):
    _, admin, _ = site
    lacking = {"name": "shop", "exec": ["true"], "env_from_secret": {"A": "none"}}
    put = "zlayerd secret put none --project lab"
    problem = admin.http.put("/api/v1/services/shop?project=lab", json=lacking).json()
    assert f"`{put}`" in problem["detail"]
    assert [(one["verb"], one["subject"], one["project"]) for one in problem["advice"]] == [
        ("secret_put", "none", "lab")
    ]
    with (
        blocking.connect(admin.url, token=admin.secret, project="lab") as lab,
        pytest.raises(InvalidRequest) as refused,
    ):
        lab.services.apply(lacking)
    assert [one.command for one in refused.value.advice] == [put]
    asked = ("job", "ps", "none")
    assert "`zlayerd job ls`" in admin.cli(*asked)[1]
    said = admin.cli(*asked, "--project", "default", "--addr", admin.url, ZLAYERD_PROJECT="lab")[1]
    assert f"`zlayerd job ls --project default --addr {admin.url}`" in said


def test_a_run_that_depends_on_a_colleagues_run_reports_that_once(site):
    _, admin, ada = site
    ada.run("prep", "true")
    ada.run("report", "true", needs=["prep"])
    admin.invite("bob", "lab").run("prep", "echo other")
    code, said = ada.cli("job", "trigger", "report", "--wait")
    assert (code, said.count("it takes run 2 of prep, which belongs to bob")) == (0, 1), said


def test_a_verdict_has_its_advice_as_data(site):
    _, admin, ada = site
    ada.serve("store", volumes={"data": {}})
    (node,) = admin.ask("GET", "cluster/nodes")["items"]
    assert admin.cli("node", "remove", str(node["id"]), "--yes", "--force")[0] == 0
    restore, advice = eventually(
        lambda: ada.api.services.get("store").verdict.advice, within=PATIENCE, what="advice"
    )
    assert (restore.verb, restore.project) == ("volume_import", "lab")
    assert (advice.verb, advice.subject, advice.project) == (
        "volume_discard",
        "store.0.data",
        "lab",
    )
    for words in (["service", "ls", "--project", "lab"], ["status"]):
        assert f"`{advice.command}`" in admin.cli(*words)[1]
    assert advice.command in json.dumps(admin.ask("GET", "cluster/health"))


def test_options_are_inserted_before_a_tasks_command_and_only_where_accepted():
    message = "`zlayerd run -- ls --project x` or `zlayerd init --keys FILE`, not zlayerd job ls"
    done = suggestion.with_connection(suggestion.with_project(message, "lab"), {"--ca": "a b"})
    assert done == message.replace("run --", "run --project lab --ca 'a b' --")
    copy = "`zlayerd cp 'train.0:a -- b' ."
    assert suggestion.with_project(f"{copy}`", "lab") == f"{copy} --project lab`"


def test_a_command_for_an_admin_does_not_get_the_callers_credentials():
    options = {"--addr": "http://a", "--token-file": "member.token", "--context": "mine"}
    message = "have an admin raise it with `zlayerd project update lab`, or see `zlayerd queue`"
    assert re.findall("`(.*?)`", suggestion.with_connection(message, options)) == [
        "zlayerd project update lab --addr http://a",
        "zlayerd queue --addr http://a --token-file member.token --context mine",
    ]
