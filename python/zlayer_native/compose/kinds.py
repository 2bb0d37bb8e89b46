"""Decides which of Compose's services are jobs. Compose does not say, so each guess gets a note."""

import re
from collections.abc import Mapping

from zlayer_native.compose import program, schema
from zlayer_native.compose.choices import Choices
from zlayer_native.compose.draft import Draft
from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.problems import shown

_ONE_TIME_NAME = re.compile(
    r"(?i)(^|[-_.])(init|setup|bootstrap|seed|seeder|migrate|migrator|migrations?)"
    r"([-_]?db)?([-_]?(container|job|task|script|once))?$"
)


def check_choices(choices: Choices, services: Mapping[str, schema.Service]) -> None:
    """Raise `ConfigError` if an option names an unknown service, or gives a service two kinds."""
    named = {
        "--job": choices.jobs,
        "--service": choices.services,
        "--allow-outbound": choices.outbound,
    }
    for option, names in named.items():
        if unknown := sorted({*names} - services.keys()):
            known = ", ".join(sorted(services))
            raise ConfigError(
                f"{option}: there is no service {shown(unknown[0])}; there are {known}"
            )
    if both := sorted({*choices.jobs} & {*choices.services}):
        raise ConfigError(f"{both[0]} is named by --job and by --service; keep one of them")


def set_kind(
    draft: Draft, services: Mapping[str, schema.Service], choices: Choices, *, by_name: bool
) -> None:
    """Turn a service into a job if others wait for it to exit, or if it evidently runs once.

    With `by_name`, a name such as `db-init` is evidence.
    """
    waits = {
        service["depends_on"][draft.name].get("condition")
        for service in services.values()
        if draft.name in service.get("depends_on", ())
    }
    is_awaited = "service_completed_successfully" in waits
    if draft.name in choices.services:
        draft.is_kind_chosen = True
        if is_awaited:
            draft.note("depends_on", "it is a service, so others wait only until it is healthy")
        return
    policy = draft.peek("deploy.restart_policy.condition") or draft.peek("restart")
    may_end = policy not in ("always", "unless-stopped", "any") and "service_healthy" not in waits
    serves = any(map(draft.peek, ("ports", "expose", "healthcheck.test", "labels")))
    is_store = draft.store_port and not (draft.peek("command") or draft.peek("entrypoint"))
    advice = "if it keeps running, import with --service NAME"
    if draft.name in choices.jobs or is_awaited or draft.peek("deploy.mode") == "replicated-job":
        draft.document["kind"] = "job"
    elif policy in ("no", "none") and not (waits or serves or is_store):
        draft.document["kind"] = "job"
        draft.note("restart", f"it is never restarted and has no port, so it is a job; {advice}")
    elif by_name and may_end and _ONE_TIME_NAME.search(draft.name) and not (serves or is_store):
        draft.document["kind"] = "job"
        draft.note("restart", f"by its name it runs once, so it is a job; {advice}")


def note_if_one_time(draft: Draft, service: schema.Service) -> None:
    """Note that a service without a restart policy will now restart, unless it is a server."""
    policy = service.get("deploy", {}).get("restart_policy", {}).get("condition")
    listens = service.get("ports") or draft.block("ports")
    is_known = draft.is_job or draft.is_kind_chosen or policy or service.get("restart")
    if not (is_known or listens or draft.block("health")):
        draft.note("restart", program.ALWAYS_RESTARTS)
