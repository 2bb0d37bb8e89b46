"""Loading of a configuration: merges the layers, validates once, reports every problem."""

import os
import pathlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from pydantic import ValidationError

from zlayer_native._public import public
from zlayer_native.errors import ConfigError
from zlayer_native.model.readers.source import Source, read_file
from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.error_messages import problems_of
from zlayer_native.model.reporting.origins import Layer, Origin, Path, look_up, walk
from zlayer_native.model.reporting.problems import Advice, ConfigProblem, is_null, report, shown
from zlayer_native.model.reporting.redaction import shown_path
from zlayer_native.node.config import (
    ca,
    document,
    peers,
    raft,
    single_node,
    static,
    worker_limits,
    worker_tier,
)
from zlayer_native.node.config.advice import advise, advise_ignored, advise_missing_mode
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.document import CONFIG_VERSION, Config
from zlayer_native.node.config.environment import read_environment
from zlayer_native.node.config.flags import dotted_layer
from zlayer_native.node.config.keys import blocks
from zlayer_native.node.config.private_paths import files_read

#: Defaults that are derived from another value, and their source.
_DERIVED: dict[Path, Origin] = {
    ("name",): Origin("default", "host name"),
    ("cluster", "worker_ca_dir"): Origin("default", "data_dir"),
    ("cluster", "identity_dir"): Origin("default", "data_dir"),
}


@dataclass(frozen=True, slots=True)
class Resolved:
    """A configuration, and where each of its values came from."""

    config: Config
    #: Title of reports, such as the file's path.
    what: str
    _layer: Layer = field(repr=False, compare=False)
    #: The file's `cluster` block, if it has one.
    _block_origin: Origin | None = field(default=None, repr=False, compare=False)
    #: Whether a file was given, and has no settings.
    _is_file_empty: bool = field(default=False, repr=False, compare=False)

    def origin_of(self, path: Path) -> Origin:
        """Return the origin of one value, such as `("cluster", "peers", 0, "id")`."""
        written = self._layer.origins.get(path)
        if written is not None and not is_null(look_up(self._layer.data, path)):
            return written
        return _DERIVED.get(path) or Origin("default")

    def error(self, problems: Iterable[tuple[Path, str]]) -> ConfigError:
        """Return one error for problems that were found after loading, each with its origin.

        Args:
            problems: the key and message of each problem; at least one.
        """
        located = [ConfigProblem(path, text) for path, text in problems]
        return report(located, self._layer, what=self.what)

    def advice_at_start(self) -> list[Advice]:
        """Return the part of `advice` that a daemon also prints when it starts."""
        advice = advise(self.config, self.origin_of)
        if self._block_origin and self.origin_of(("cluster", "mode")).kind == "implied":
            advice += advise_missing_mode(self.config.cluster, self._block_origin)
        if self._is_file_empty:
            text = "the file has no settings, so the defaults apply; is it the right file?"
            advice.append(Advice("", text, Origin("file", self.what)))
        return advice

    def advice(self) -> list[Advice]:
        """Return the advice on settings that work now and cause trouble later."""
        cluster = self.config.cluster
        written = look_up(self._layer.data, ("cluster",))
        return [
            *self.advice_at_start(),
            *advise_ignored(cluster, written, self.origin_of),
        ]


def load_config(
    path: pathlib.Path | str | None = None,
    *,
    env: Mapping[str, str] | None = None,
    flags: Mapping[str, Any] | None = None,
    implied: Mapping[str, Any] | None = None,
) -> Config:
    """Load the configuration. Later sources win: defaults, `implied`, file, environment, flags.

    Args:
        path: a YAML, TOML or JSON file, `-` for standard input, or None for no file.
        env: the environment, of which `ZLAYER_…` is read; None uses `os.environ`.
        flags: values by dotted key, such as `{"cluster.heartbeat_min_ttl": "15s"}`. A value of None
            means that the flag was not given; a `Flag` also carries the flag's name.
        implied: like `flags`, with the lowest precedence; used only if nothing else sets
            `cluster.mode`.

    Raises:
        ConfigError: the configuration is invalid. Each problem has a line: location, key, what is
            wrong, what was expected.
    """
    return resolve(path, env=env, flags=flags, implied=implied).config


def _load_cluster(
    path: pathlib.Path | str | None,
    *,
    env: Mapping[str, str] | None,
    flags: Mapping[str, Any] | None,
) -> ClusterMode:
    return load_config(path, env=env, flags=flags).cluster


ClusterMode.loader = _load_cluster

# Must run after all classes are defined: pydantic resolves their annotations in `__module__`, which
# `public` changes.
for _class in (
    ca.CaConfig,
    ClusterMode,
    Config,
    document.DnsConfig,
    document.HttpConfig,
    document.LogConfig,
    document.ServicesConfig,
    peers.RaftPeer,
    peers.StaticPeer,
    raft.Raft,
    single_node.SingleNode,
    static.Static,
    worker_limits.WorkerLimits,
    worker_tier.WorkerTier,
    worker_tier.WorkerTierRole,
    worker_tier.WorkerTierServer,
    worker_tier.WorkerTierWorker,
):
    public(_class)


def resolve(
    path: pathlib.Path | str | None = None,
    *,
    env: Mapping[str, str] | None = None,
    flags: Mapping[str, Any] | None = None,
    implied: Mapping[str, Any] | None = None,
) -> Resolved:
    """Load the configuration, and keep where each value came from; see `load_config`.

    Raises:
        ConfigError: as `load_config`.
    """
    what = "configuration" if path is None else shown_path(os.fspath(path))
    file = Source() if path is None else _as_document(read_file(path))
    if path is not None:
        files_read.add(pathlib.Path(path).absolute())
    is_file_empty = path is not None and not any(file.layer.data.values())
    _check_version(file.layer, what)
    problems = [*file.problems, *_normalize_blocks(file.layer)]
    environment, variable_problems = read_environment(os.environ if env is None else env)
    flag_layer, flag_problems = dotted_layer(flags or {}, "flag")
    problems += [*variable_problems, *flag_problems]
    if file.broken:
        raise report(problems, file.layer, what=what)
    layer = flag_layer.over(environment.over(file.layer))
    if is_null(look_up(layer.data, ("cluster", "mode"))):
        implied_layer, implied_problems = dotted_layer(implied or {}, "implied")
        layer = layer.over(implied_layer)
        problems += implied_problems
    ignored = registry.ignored_keys_of(look_up(layer.data, ("cluster",)))
    problems = [problem for problem in problems if not _is_ignored(problem, ignored)]
    try:
        config = Config.model_validate(layer.data)
    except ValidationError as error:
        # An unreadable value also fails validation as missing; report it only once.
        unread = {problem.path for problem in problems if problem.unread}
        invalid = problems_of(error, Config, layer.data, layer)
        problems += [problem for problem in invalid if problem.path not in unread]
    if problems:
        raise report(problems, layer, what=what)
    return Resolved(config, what, layer, file.layer.origins.get(("cluster",)), is_file_empty)


def is_document(data: Mapping[str, Any]) -> bool:
    """Whether the data is a whole configuration rather than its `cluster` block alone."""
    return any(key in Config.model_fields for key in data)


def _as_document(file: Source) -> Source:
    """Wrap a file that contains only a `cluster` block in the key `cluster`."""
    layer = file.layer
    if "mode" not in layer.data or is_document(layer.data):
        return file
    origins = {("cluster", *path): origin for path, origin in layer.origins.items()}
    return Source(
        Layer({"cluster": layer.data}, {(): layer.origins[()], **origins}),
        [replace(problem, path=("cluster", *problem.path)) for problem in file.problems],
    )


def _check_version(layer: Layer, what: str) -> None:
    """Reject a newer document version before checking its keys, whose meaning may have changed.

    Raises:
        ConfigError: the version is too new.
    """
    path = ("config_version",)
    version = str(look_up(layer.data, path))
    if re.fullmatch(r"[0-9]{1,9}", version) and int(version) > CONFIG_VERSION:
        message = f"version {version} needs a newer zlayer-native"
        raise report([ConfigProblem(path, message, f"up to {CONFIG_VERSION}")], layer, what=what)


def _is_ignored(problem: ConfigProblem, ignored: frozenset[str]) -> bool:
    """Whether the problem concerns a key that belongs to another role of the mode."""
    path = problem.path
    return problem.unread and len(path) > 1 and path[0] == "cluster" and path[1] in ignored


def _normalize_blocks(layer: Layer) -> list[ConfigProblem]:
    """Replace non-mapping values of blocks with empty blocks, so that layers can be merged.

    Null is accepted, since it results from commenting out all keys of a block. Any other value is
    reported.
    """
    problems: list[ConfigProblem] = []
    for path in blocks():
        parent = look_up(layer.data, path[:-1])
        key = path[-1]
        if not isinstance(parent, dict) or key not in parent or isinstance(parent[key], dict):
            continue
        value = parent[key]
        if not is_null(value):
            message = f"got {shown(value)}"
            problems.append(ConfigProblem(path, message, "a block of keys", unread=True))
        for child_path in walk(value, path):
            if child_path != path:
                layer.origins.pop(child_path, None)
        parent[key] = {}
    return problems
