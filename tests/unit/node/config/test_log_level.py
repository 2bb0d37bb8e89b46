"""Levels of the log: one for all records, others for modules."""

from pathlib import Path

import pytest

from zlayer_native.errors import ConfigError
from zlayer_native.node.config import load_config
from zlayer_native.system.log_level import LogLevel


def test_a_level_and_modules() -> None:
    level = LogLevel.parse("warning, zlayer_raft=debug,zlayer_native.enroll=off")
    assert level == LogLevel("warning", {"zlayer_raft": "debug", "zlayer_native.enroll": "off"})
    assert level.core_filter() == (
        "warn,openraft=off,zlayer_=warn,zlayer_raft=debug,zlayer_native::enroll=off"
    )
    assert LogLevel.parse("zlayer_net=trace").base == "info"


@pytest.mark.parametrize(
    "text", ["", "loud", "info,debug", "a b=info", "a=", "=info", "a=loud", ",", "[x]=info"]
)
def test_an_invalid_log_level_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"level|module"):
        LogLevel.parse(text)


def test_the_configuration_takes_one(tmp_path: Path) -> None:
    path = tmp_path / "zlayer.yaml"
    path.write_text("log: {level: 'info,zlayer_raft=debug'}\n")
    assert load_config(path, env={}).log.level == "info,zlayer_raft=debug"
    assert load_config(path, env={"ZLAYER_LOG": "error"}).log.level == "error"
    both = {"ZLAYER_LOG": "error", "ZLAYER_LOG__LEVEL": "debug"}
    assert load_config(path, env=both).log.level == "debug"
    with pytest.raises(ConfigError, match="'loud' is not a log level"):
        load_config(path, env={"ZLAYER_LOG": "info,zlayer_raft=loud"})
