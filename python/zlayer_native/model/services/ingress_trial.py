"""The command with which a node tests the middlewares before it stops its running Traefik.

Traefik has no command to check a file, and keeps running after it rejects one. So the trial defines
one router, with the middlewares plus one that does not exist. Traefik builds them from last to
first and reports the first error, so the file is valid if that error is about the missing
middleware.
"""

from collections.abc import Mapping
from typing import Any

#: The file that defines the trial's router.
TRIAL_FILE = "trial.yaml"
_LAST = "zlayer-end-of-trial"
#: The shell script of the trial; `$0` is Traefik's path. The script gives Traefik a settings file,
#: so that Traefik reads no other one.
TRIAL = f"""\
command -v "$0" >/dev/null || exit 0  # The start reports that, as a fault of this node.
cat >settings.yaml <<END
global: {{checkNewVersion: false, sendAnonymousUsage: false}}
log: {{noColor: true}}
entryPoints: {{trial: {{address: "127.0.0.1:0"}}}}
providers: {{file: {{directory: dynamic, watch: false}}}}
END
mkdir dynamic && cp cluster.yaml {TRIAL_FILE} dynamic || exit
REPLICA_FILES=$PWD "$0" --configFile=settings.yaml >log 2>&1 &
for second in $(seq 60); do
  sleep 1
  verdict=$(grep -E 'routerName=zlayer-trial|ERR.*(providerName=file|file\\.Provider)' log) && break
  kill -0 $! || break
done
kill -9 $!
case $verdict in *{_LAST}*) exit 0; esac
echo "Traefik refuses the middlewares: correct their file, and print the ingress again"
[ "$verdict" ] && echo "$verdict" || cat log
exit 1
"""


def trial_router(middlewares: Mapping[str, Any]) -> dict[str, Any]:
    """Return the content of `TRIAL_FILE`."""
    names = [name for name, definition in middlewares.items() if _is_self_contained(definition)]
    router = {
        "rule": "Path(`/`)",
        "service": "noop@internal",
        "middlewares": [_LAST, "cluster", *names],
    }
    return {"http": {"routers": {"zlayer-trial": router}}}


def _is_self_contained(value: Any) -> bool:
    """Whether a middleware needs no secrets, plugins, services or other middlewares."""
    if isinstance(value, dict):
        refers = value.keys() & {"secret", "plugin", "service", "chain"}
        return not refers and _is_self_contained([*value.values()])
    return not isinstance(value, list) or all(map(_is_self_contained, value))
