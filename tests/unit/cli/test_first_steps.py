"""What a new user types: `new`, `explain`, habits from other tools, and commands beside `dev`."""

import json
import re
import shlex
from pathlib import Path

import pytest
import yaml

from tests.unit.cli.all_commands import COMMANDS
from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from zlayer_native.cli import foreign_commands
from zlayer_native.client.http import dev_clusters
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.dev_clusters import DevCluster
from zlayer_native.model.text.yaml_text import yaml_text
from zlayer_native.node.daemon.worker_options import OPTIONS


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")


@pytest.fixture
def dev(settings: dict[str, str]) -> DevCluster:
    return DevCluster(settings["ZLAYER_ADDR"], Path(settings["ZLAYER_TOKEN_FILE"]))


def test_a_command_uses_the_first_running_dev_and_says_so_once(
    alone: Zlayerd, dev: DevCluster
) -> None:
    later = dev._replace(addr="http://127.0.0.1:1")
    with dev_clusters.announced(dev), dev_clusters.announced(later):
        assert alone("status", "--wait", "60s").err == f"using the dev cluster at {dev.addr}\n"
    assert dev_clusters.find() is None


@pytest.mark.parametrize("verb", ["ls", "show"])
def test_contexts_name_the_dev_cluster_that_commands_use(
    alone: Zlayerd, dev: DevCluster, verb: str
) -> None:
    assert alone("context", verb).err == ""
    with dev_clusters.announced(dev):
        assert f"commands use its cluster at {dev.addr}" in alone("context", verb).err
        alone("context", "add", "other", dev.addr, "--use")
        assert alone("context", verb).err == ""


@pytest.mark.parametrize("setting", ["addr", "token_file", "context", "variable", "own server"])
def test_any_other_setting_wins_over_dev(
    dev: DevCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    remotes = {
        "addr": Remote(addr=dev.addr),
        "token_file": Remote(token_file=dev.token_file),
        "context": Remote(context="local"),
    }
    with dev_clusters.announced(dev):
        assert Remote().dev_cluster() == dev
        if setting == "variable":
            monkeypatch.setenv("ZLAYER_TOKEN", "secret")
        if setting == "own server":
            (tmp_path / "no-server-here").mkdir()
            (tmp_path / "no-server-here/admin.token").touch()
        assert remotes.get(setting, Remote()).dev_cluster() is None


def test_only_a_private_file_of_a_running_dev_is_trusted(
    dev: DevCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with dev_clusters.announced(dev):
        (file,) = (tmp_path / "config/zlayerd/dev").iterdir()
        content = file.read_text()
        for path, mode in ((file, 0o620), (file.parent, 0o702)):
            path.chmod(mode)
            assert dev_clusters.find() is None
            path.chmod(0o700)
            assert dev_clusters.find() == dev
        with monkeypatch.context() as patch:
            patch.setattr("os.geteuid", lambda: file.stat().st_uid + 1)
            assert dev_clusters.find() is None
    file.write_text(content)  # As a `dev` that was killed leaves it.
    assert dev_clusters.find() is None
    with dev_clusters.announced(dev):
        assert not file.exists()


def test_new_overwrites_nothing_and_says_when_it_can_t_tell(alone: Zlayerd) -> None:
    assert "complete the line marked FILL IN" in alone("new").err
    written = Path("zlayer.yaml").read_text()
    assert "zlayer.yaml exists already" in alone("new", "--job", code=1).err
    assert Path("zlayer.yaml").read_text() == written


def test_explain_describes_every_key_of_the_manual_in_the_same_words(alone: Zlayerd) -> None:
    page = (Path(__file__).parents[3] / "docs/reference/file-keys.md").read_text()
    items = [
        item
        for kind in ("service", "job")
        for item in json.loads(alone("explain", kind, "-o", "json").out)["items"]
    ]
    explained = {(item["key"].partition(".")[2], item["meaning"]) for item in items}
    rows = re.findall(r"^\| `(.+?)` \| .*? \| (.+) \|$", page, re.MULTILINE)
    assert len(rows) > 100
    assert {(key, meaning.replace(r"\|", "|")) for key, meaning in rows} <= explained


def test_explain_shows_a_block_and_corrects_a_key(alone: Zlayerd) -> None:
    health = alone("explain", "service.health").out
    assert "health.every  (default: 5s)\n    interval between probes\n" in health
    assert "restart" not in health
    assert alone("explain", "health").out == health
    assert "keys: cpu, memory" in alone("explain", "job").out
    for typed, meant in {
        "service.healthy": "service.health",
        "service.retries": "job.retries",
    }.items():
        assert f"`zlayerd explain {meant}`" in alone("explain", typed, code=2).err


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("stop web", "service stop web"),
        ("scale web 3", "service scale web 3"),
        ("deploy web.yaml", "apply web.yaml"),
        ("submit train.sh", "sbatch train.sh"),
        ("get pods", "service ls"),
        ("get nodes", "node ls"),
        ("ps web", "service ps web"),
        ("describe node w1", "node inspect w1"),
        ("delete job train", "job rm train"),
        ("service describe web", "service inspect web"),
        ("service delete web", "service rm web"),
        ("job stop train", "job cancel train"),
        ("node rm w1", "node remove w1"),
    ],
)
def test_a_habit_gets_a_command_that_works_as_printed(
    alone: Zlayerd, typed: str, meant: str
) -> None:
    assert f"Did you mean `zlayerd {meant}`" in alone(*typed.split(), code=2).err
    (name,) = (name for name in COMMANDS if f"{meant} ".startswith(f"{name} "))
    COMMANDS[name].make_context(name, shlex.split(meant.removeprefix(name)))


def test_habits_name_only_commands_that_exist_and_hide_none() -> None:
    assert {command for commands in foreign_commands._VERBS.values() for command in commands} <= {
        *COMMANDS
    }
    assert foreign_commands._VERBS.keys().isdisjoint(name.split()[0] for name in COMMANDS)


def test_a_hint_does_not_repeat_a_secret(alone: Zlayerd) -> None:
    assert "`zlayerd secret put`?" in alone("secret", "set", "db", "hunter2", code=2).err


def test_files_and_counts_may_be_arguments(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    assert "`zlayerd new` writes" in zlayerd("apply", code=2).err
    for verb in (["apply"], ["service", "apply"], ["job", "apply"]):
        assert "web.yaml: can't be read" in zlayerd(*verb, "web.yaml", code=1).err
    assert "not of the form" in zlayerd("service", "scale", "web=2", "3", code=2).err


@pytest.mark.parametrize("kind", ["JOB", "Job", "CronJob"])
def test_a_misspelt_kind_is_the_only_error(alone: Zlayerd, kind: str) -> None:
    Path("a.yaml").write_text(f"name: a\nkind: {kind}\ncount: 3\nexec: [ls]\n")
    error = alone("apply", "a.yaml", code=1).err
    assert "did you mean job?" in error
    assert "count" not in error


@pytest.mark.parametrize("content", ["", "# Nothing yet.\n", "{}"])
def test_an_empty_configuration_gets_a_warning(alone: Zlayerd, content: str) -> None:
    Path("server.yaml").write_text(content)
    warnings = alone("config", "validate", "--no-files", "server.yaml").err
    assert "server.yaml: the file has no settings" in warnings


def test_yaml_shows_accents_and_escapes_what_is_invisible() -> None:
    document = {"größe": "Grüße 店", "trick": "é\u202e\x9b", "after": "é"}
    text = yaml_text(document)
    assert text == 'größe: Grüße 店\ntrick: "\\xE9\\u202E\\x9B"\nafter: é\n'
    assert yaml.safe_load(text) == document
    assert yaml_text(document, allow_unicode=False).isascii()


@pytest.mark.parametrize(
    ("key", "shown"),
    [
        ("service.env", "type: {NAME: string, ...}"),
        ("service.env", "{GREETING: hello"),
        ("job.exec", "type: [string, ...]"),
        ("health.every", "type: duration"),
        ("restart.on", "type: `always` or `failure` or `never`"),
    ],
)
def test_explain_shows_the_form_of_a_key(alone: Zlayerd, key: str, shown: str) -> None:
    assert shown in alone("explain", key).out


@pytest.mark.parametrize("options", [[], ["--job"]])
def test_new_writes_a_commented_env(alone: Zlayerd, options: list[str]) -> None:
    alone("new", *options)
    text = Path("zlayer.yaml").read_text()
    assert yaml.safe_load(text.replace("# env:", "env:"))["env"] == {"GREETING": "hello"}


@pytest.mark.parametrize("word", ["add", "join"])
def test_adding_a_node_leads_to_a_token(alone: Zlayerd, word: str) -> None:
    assert "`zlayerd token create`" in alone("node", word, "w4", code=2).err


@pytest.mark.parametrize(
    ("verb", "says"),
    [
        ("node", "zlayerd token create"),
        ("dev", "service called demo"),
        ("run", "into the current folder"),
    ],
)
def test_help_answers_a_first_question(alone: Zlayerd, verb: str, says: str) -> None:
    assert says in " ".join(alone(verb, "--help").out.split())


def test_the_help_of_worker_gives_the_default_data_dir() -> None:
    assert "/var/lib/zlayerd" in next(item.help for item in OPTIONS if item.name == "data_dir")
