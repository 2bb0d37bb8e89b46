"""The streams of one token, of one project, and of all who are not administrators."""

import contextlib

from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken, Scope
from zlayer_native.api.security.stream_limits import OpenStreams


def test_no_token_and_no_project_takes_all_room_and_an_administrator_always_has_some() -> None:
    streams = OpenStreams(429)
    with contextlib.ExitStack() as held:

        def opened(name: str, project: str | None, scope: Scope = Scope.ADMIN) -> int:
            token, before = (
                ApiToken(name=name, scope=scope, sha256="", project=project),
                len(streams),
            )
            with contextlib.suppress(Problem):
                for _ in range(100):
                    held.enter_context(streams.counted(token, 4))
            return len(streams) - before

        assert [opened(name, "lab") for name in ("ada", "bob", "cy")] == [4, 4, 0]
        assert [opened("shop", "shop"), opened("ci", None, Scope.OPERATE)] == [4, 0]
        assert opened("root", None) == 4
    assert len(streams) == 0
