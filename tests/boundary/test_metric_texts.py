"""`/metrics` has a help text for each metric of the core."""

from pathlib import Path

from tests.boundary.real_core import real_core
from zlayer_native.api.routes.metric_families import core_families


async def test_every_metric_of_the_core_has_a_text_of_its_own(tmp_path: Path) -> None:
    async with real_core(tmp_path) as core:
        families = list(core_families(core.server.metrics()))

    def words(name: str) -> str:
        core_name = name.removeprefix("zlayer_").removesuffix("_by_reason")
        return core_name.replace("_seconds", "_ms").replace("_", " ")

    assert len(families) > 50
    told = {family.name: family.documentation.removesuffix(", by reason") for family in families}
    assert [name for name, text in told.items() if text == words(name)] == []
