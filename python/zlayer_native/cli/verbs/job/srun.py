"""`srun` outside a job: submits a job as `sbatch` does, and follows it as `zlayerd run` does."""

import sys

from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.unused_input import has_unused_input
from zlayer_native.cli.verbs.job.allocation import allocation_request, is_input_redirected, submit
from zlayer_native.cli.verbs.job.attached import AttachedRun, InteractiveRun
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, Remote
from zlayer_native.errors import ConfigError
from zlayer_native.slurm import arguments
from zlayer_native.slurm.launcher import srun_options
from zlayer_native.slurm.launcher.options import BY_NAME, OF_COMMAND, OptionName
from zlayer_native.slurm.launcher.plan import Refusal
from zlayer_native.slurm.request import Request

#: Options that `sbatch` has too, but that `srun` applies to its step and not to the new job.
_OF_STEP: tuple[OptionName, ...] = (
    "output",
    "error",
    "input",
    "open-mode",
    "distribution",
    "gpu-bind",
    "quiet",
)


def srun(words: list[str], remote: Remote) -> int:
    """Run a command in a new job, and return its exit code."""
    try:
        options = srun_options.Options(words, {})
    except Refusal as refusal:
        raise ConfigError(str(refusal)) from None
    if "help" in options.given:
        print(srun_options.usage())
        return 0
    request = _request(options)
    has_terminal = "pty" in options.given
    is_interactive = has_terminal or (is_input_redirected() and not request.keys.get("gang"))
    request.keys["interactive" if is_interactive else "wait_for_reader"] = True
    if not is_interactive and "input" not in options.given and has_unused_input():
        raise ConfigError(
            "a job on several nodes can't read the input of srun: use --input=FILE or --input=none"
        )
    signals = Signals()
    with remote.connect(SERVICE_CHANGE_SECS) as api, signals.handled():
        number, new = submit(api, "srun", request)
        if not is_interactive:
            return AttachedRun(api, number, new, count=1, label=False, is_slurm=True).follow(
                signals
            )
        input_options = {"has_input": sys.stdin is not None, "has_terminal": has_terminal}
        return InteractiveRun(api, number, new, is_slurm=True, **input_options).follow(signals)


def _request(options: srun_options.Options) -> Request:
    """Build an `sbatch` request from the job's options; its script runs `srun` with the others."""
    if "jobid" in options.given:
        raise ConfigError(
            "--jobid: enter a running job with `zlayerd exec NAME.0 -- COMMAND`, where NAME is its"
            " number; add -it for a shell"
        )
    of_job: list[arguments.Given] = []
    of_step: list[str] = []
    for name, value in options.given.items():
        option = OF_COMMAND["srun"][name]
        if option == BY_NAME.get(name) and name not in _OF_STEP:
            of_job.append(arguments.Given(option, value, ""))
        else:
            of_step.append(f"--{name}" if option.value == "none" else f"--{name}={value}")
    request = allocation_request(options.command[0], of_job)
    if "pty" not in options.given:
        request.plan["command"] = ["srun", *of_step, "--", *options.command]
    elif request.keys.get("gang"):
        raise ConfigError("--pty: a terminal is for a job on one node")
    elif unusable := options.given.keys() & {"output", "error", "input", "label"}:
        raise ConfigError(f"--pty: can't be combined with --{min(unusable)}")
    else:
        request.plan["command"] = options.command
    return request
