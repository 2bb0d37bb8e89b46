"""Each option has a variable, which is no key of the configuration."""

import pytest
from typer.core import TyperOption

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.command_tree import leaves, load, name_variables
from zlayer_native.cli.verb_table import VERBS
from zlayer_native.node.config.environment import OTHER_VARIABLES, read_environment
from zlayer_native.node.config.keys import kinds
from zlayer_native.node.config.option_variables import PREFIX
from zlayer_native.node.daemon.worker_options import parse_options

#: Options that confirm what is dangerous.
CONFIRMING = {
    "--yes", "--force", "--even-if-reachable", "--even-without-quorum",
    "--yes-i-lose-what-others-have",
}  # fmt: skip


@pytest.mark.parametrize(("verb", "module"), [(verb, module) for verb, module, _ in VERBS])
def test_every_option_has_its_own_variable(verb: str, module: str) -> None:
    command = load(module)
    name_variables(command, verb)
    for names, leaf in leaves(command, verb):
        options = [each for each in leaf.params if isinstance(each, TyperOption)]
        variables = [each.envvar for each in options if not CONFIRMING & {*each.opts}]
        assert len(set(variables)) == len(variables), names
        assert None not in variables, names
        prefix = PREFIX + "_".join(names).replace("-", "_").upper()
        for variable in variables:
            assert variable in OTHER_VARIABLES or str(variable).startswith(f"{prefix}_")


def test_the_configuration_has_no_such_key_and_passes_them_over() -> None:
    assert "cli" not in {path[0] for path in kinds()}
    assert read_environment({f"{PREFIX}NODE_LS_LIMIT": "2"})[1] == []


def test_a_variable_stands_for_its_option(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    for node_id in (1000, 1001, 1002):
        cluster.state.add_node(node_id, "w")
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_NODE_LS_LIMIT", "1")
    assert zlayerd("node", "ls", "-o", "name").out == "1000\n"
    assert zlayerd("node", "ls", "-o", "name", "--limit", 2).out == "1000\n1001\n"
    assert "ZLAYER_CLI_NODE_LS_LIMIT" in zlayerd("node", "ls", "--help").out
    assert "ZLAYER_CLI" not in zlayerd("node", "drain", "--help").out
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_NODE_LS_LIMIT", "all")
    assert "ZLAYER_CLI_NODE_LS_LIMIT" in zlayerd("node", "ls", code=2).err


def test_a_misspelt_variable_is_named_in_the_error(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_NODE_LS_LIMITS", "1")
    refused = zlayerd("node", "ls", code=2).err
    assert "ZLAYER_CLI_NODE_LS_LIMITS: no option has this variable" in refused
    assert zlayerd("token", "ls").code == 0


@pytest.mark.parametrize(("verb", "module"), [(verb, module) for verb, module, _ in VERBS])
def test_confirmation_options_have_no_variable(verb: str, module: str) -> None:
    command = load(module)
    name_variables(command, verb)
    for names, leaf in leaves(command, verb):
        for option in leaf.params:
            assert not CONFIRMING & {*option.opts} or option.envvar is None, (names, option.opts)


def test_a_removal_is_not_confirmed_by_a_variable(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.add_node(1000, "w")
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_NODE_REMOVE_YES", "1")
    refused = zlayerd("node", "remove", "1000", code=2).err
    assert "ZLAYER_CLI_NODE_REMOVE_YES: no option has this variable" in refused
    zlayerd.monkeypatch.delenv("ZLAYER_CLI_NODE_REMOVE_YES")
    assert zlayerd("node", "ls", "-o", "name").out == "1000\n"


def test_kubernetes_service_variables_are_ignored(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    """Those of a Service called `zlayer-cli` look as if they were of `zlayerd service`."""
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_SERVICE_HOST", "10.96.0.7")
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_SERVICE_PORT", "443")
    zlayerd.monkeypatch.setenv("ZLAYER_CLI_SERVICE_PORT_HTTPS", "443")
    zlayerd("service", "ls")


def test_a_worker_reads_its_options_from_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZLAYER_CLI_WORKER_TOKEN_FILE", "join.token")
    monkeypatch.setenv("ZLAYER_CLI_WORKER_LABEL", "gpu=a100 zone=a")
    monkeypatch.setenv("ZLAYER_CLI_WORKER_NAME", "")
    monkeypatch.setenv("ZLAYER_CONFIG", "worker.yaml")
    options = parse_options([])
    assert (options.token_file, options.labels) == ("join.token", ["gpu=a100", "zone=a"])
    assert (options.name, options.config) == (None, "worker.yaml")
    options = parse_options(["--token-file", "-", "--label", "zone=b"])
    assert (options.token_file, options.labels) == ("-", ["zone=b"])


def test_a_worker_rejects_a_misspelt_variable(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("ZLAYER_CLI_WORKER_TOKENFILE", "join.token")
    with pytest.raises(SystemExit) as ended:
        parse_options([])
    assert ended.value.code == 2
    assert "ZLAYER_CLI_WORKER_TOKENFILE: no option has this variable" in capsys.readouterr().err
    monkeypatch.setenv("ZLAYER_CLI_WORKER_NAME", "w")
    with pytest.raises(SystemExit) as ended:
        parse_options(["--help"])
    assert ended.value.code == 0
    assert "ZLAYER_CLI_WORKER_NAME" in capsys.readouterr().out
