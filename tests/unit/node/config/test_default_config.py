"""The configuration that needs no models is the one that the models would build."""

from types import SimpleNamespace

import pytest

from zlayer_native import Config, ConfigError, blocking
from zlayer_native.node.config.default_config import DefaultConfig, as_model
from zlayer_native.node.config.private_paths import private_paths
from zlayer_native.node.config.service_settings import service_settings
from zlayer_native.node.folder.serving_record import plain_config


def assert_same(light, model):
    for key, value in vars(light).items():
        if isinstance(value, SimpleNamespace):
            assert_same(value, getattr(model, key))
        else:
            assert value == getattr(model, key), key


def test_it_has_the_values_of_the_models(tmp_path):
    light, model = DefaultConfig(tmp_path), Config(data_dir=tmp_path)
    assert_same(light, model)
    assert as_model(light) == model
    assert light.model_fields_set == model.model_fields_set
    assert private_paths(light) == private_paths(model)
    assert service_settings(light.services) == service_settings(model.services)
    for only_set in (True, False):
        assert plain_config(light, only_set=only_set) == plain_config(model, only_set=only_set)
    assert not model.backups.is_enabled  # A server with the defaults starts no schedule.


def test_an_invalid_folder_gets_the_error_of_the_models(tmp_path):
    folder = tmp_path / "two\nlines"
    with pytest.raises(ConfigError) as expected:
        Config(data_dir=folder)
    with pytest.raises(ConfigError) as raised:
        blocking.Cluster.open(data_dir=folder)
    assert str(raised.value) == str(expected.value)
