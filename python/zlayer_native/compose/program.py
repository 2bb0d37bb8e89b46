"""Converts Compose's keys for the image, command, variables, health check, restart and stop."""

import re

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.compose.secrets import Secrets
from zlayer_native.model.scalars import units

#: Stands for the user's registry in the names of images that Compose would build.
_REGISTRY = "registry.example.com"
_UNIT_MS = {"h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1, "us": 0.001, "µs": 0.001, "ns": 1e-6}
#: Our defaults of `health.start_within` and `update.healthy_within`.
_START_MS, _UPDATE_MS = 120_000, 300_000
ALWAYS_RESTARTS = (
    "a service starts again after any exit; if it should run only once, import with --job NAME"
)


def milliseconds(duration: str) -> int:
    """Return a duration as Compose writes it, such as `1m30.5s`, in milliseconds."""
    parts = re.findall(r"([\d.]+)(ms|us|µs|ns|h|m|s)", duration)
    return round(sum(float(count) * _UNIT_MS[unit] for count, unit in parts))


def set_image(draft: Draft, project: str) -> None:
    """Carry over `image`, `build`, `pull_policy`, `platform` and `init`."""
    document = draft.document
    policy = draft.take("pull_policy")
    image, build = draft.take("image"), draft.take("build")
    document["image"] = image or f"{_REGISTRY}/{project}-{draft.name}".lower()
    if build and "image_build" not in document:
        by_hand = "before you apply" if image else "and put its name into `image`"
        advice = f"import with --registry PREFIX, or build and push the image yourself, {by_hand}"
        draft.note("build", f"left out; {advice}")
    # An image that is built again keeps its tag, so each `apply` has to look it up.
    if not build and policy != "always":
        document["pull"] = "once"
    if build and policy not in (None, "always"):
        draft.note("pull_policy", "the image is built, so each `apply` looks its tag up")
    elif policy not in (None, "always", "missing", "if_not_present"):
        draft.note("pull_policy", "the image is pulled from its registry once, as with `missing`")
    if not draft.take("init"):
        document["init"] = False
    system, _, arch = (draft.peek("platform") or "").partition("/")
    if system == "linux":
        draft.take("platform")
        document["arch"], _, variant = arch.partition("/")
        if variant and arch != "arm64/v8":
            draft.note("platform", f"the variant {variant} is left out")


def set_command(draft: Draft, secrets: Secrets) -> None:
    """Carry over the variables, the command, and the account and folder that it runs with."""
    variables = draft.take("environment") or {}
    draft.take("env_file")  # Compose has merged them into the variables.
    secrets.set_environment(
        draft, {key: value for key, value in variables.items() if value is not None}
    )
    for key in (key for key, value in variables.items() if value is None):
        draft.notes.add("environment", key, "left out; it has no value on this machine")
    if draft.peek("command") == [] and draft.peek("entrypoint") is None:
        advice = "to run the entrypoint alone, put it into `exec`"
        draft.note("command", f"it is empty, so the image's own command is used: {advice}")
    entrypoint, command = draft.take("entrypoint"), draft.take("command") or []
    program = [] if entrypoint in (None, [""]) else entrypoint
    words = secrets.command(draft, "command", [*program, *command])
    draft.document["args" if entrypoint is None else "exec"] = words
    if entrypoint is not None and not words:
        draft.note("entrypoint", "the image's entrypoint runs: put the whole command into `exec`")
    draft.document |= {"user": draft.take("user"), "workdir": draft.take("working_dir")}


def set_stop(draft: Draft) -> None:
    """Carry over `stop_signal` and `stop_grace_period`."""
    if signal := draft.take("stop_signal"):
        draft.block("stop")["signal"] = signal
        if signal.upper().removeprefix("SIG") in ("TERM", "15"):
            draft.note("stop_signal", "if the image has a STOPSIGNAL, that is sent instead")
    timeout = milliseconds(draft.take("stop_grace_period") or "10s")
    draft.block("stop")["timeout"] = units.duration_text(timeout)


def set_health(draft: Draft, secrets: Secrets) -> None:
    """Carry over `healthcheck`, with Docker's defaults."""
    check: schema.Healthcheck = draft.peek("healthcheck") or schema.Healthcheck()
    form, *words = check.get("test") or [""]
    if check.get("disable") or form == "NONE":
        draft.take("healthcheck")
    elif check and draft.is_job:
        draft.take("healthcheck")
        draft.note("healthcheck", "left out; a job has succeeded when it exits with 0")
    elif check and not words:
        draft.take("healthcheck")
        advice = "put the image's HEALTHCHECK into `health.exec`"
        draft.note("healthcheck", f"left out, because it has no test: {advice}")
    elif check:
        draft.take("healthcheck.test")
        words = ["/bin/sh", "-c", " ".join(words)] if form == "CMD-SHELL" else words
        every = milliseconds(draft.take("healthcheck.interval") or "") or 30_000
        timeout = milliseconds(draft.take("healthcheck.timeout") or "") or 30_000
        failures = draft.take("healthcheck.retries") or 3
        draft.document["health"] = {
            "exec": secrets.command(draft, "healthcheck", words),
            "every": units.duration_text(every),
            "timeout": units.duration_text(timeout),
            "failures": failures,
        }
        # Docker gives up on a start only after the period and all retries.
        start = milliseconds(draft.take("healthcheck.start_period") or "") + failures * every
        if start > _START_MS:
            draft.block("health")["start_within"] = units.duration_text(start)
        if start > _UPDATE_MS:
            draft.block("update")["healthy_within"] = units.duration_text(start)


def set_restart(draft: Draft) -> None:
    """Carry over `restart` and `deploy.restart_policy`."""
    policy, _, count = (draft.take("restart") or "").partition(":")
    condition = draft.take("deploy.restart_policy.condition")
    key = "deploy.restart_policy.condition" if condition else "restart"
    policy = condition or policy
    attempts = int(draft.take("deploy.restart_policy.max_attempts") or count or 0)
    if delay := draft.take("deploy.restart_policy.delay"):
        block = draft.block("backoff" if draft.is_job else "restart")
        block["delay"] = units.duration_text(milliseconds(delay))
        if milliseconds(delay) > 60_000:
            block["max_delay"] = block["delay"]
    if draft.is_job:
        if policy not in ("", "no", "none"):
            draft.document["retries"] = attempts or 10
            if not attempts:
                draft.note(key, "a job is not retried for ever; `retries` is 10")
        elif attempts:
            draft.note("deploy.restart_policy.max_attempts", "left out; it is never restarted")
        return
    if attempts:
        draft.block("restart")["give_up"] = attempts
    if policy in ("no", "none", "on-failure") and not draft.is_kind_chosen:
        draft.note(key, ALWAYS_RESTARTS)
