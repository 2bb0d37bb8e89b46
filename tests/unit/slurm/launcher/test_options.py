"""The names that the type check accepts agree with the tables of options."""

from typing import get_args

from zlayer_native.slurm.launcher.options import OF_COMMAND, OptionName


def test_each_name_that_code_may_use_is_an_option() -> None:
    options = {name for table in OF_COMMAND.values() for name in table}
    assert set(get_args(OptionName)) <= options
