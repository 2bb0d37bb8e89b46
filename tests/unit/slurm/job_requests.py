"""Builds Slurm job requests."""

import shlex

from zlayer_native.slurm import arguments
from zlayer_native.slurm.request import Caller, Request
from zlayer_native.slurm.script import read_script


def request(*directives: str, typed: str = "", as_slurm: bool = False, **env: str) -> Request:
    text = "\n".join(["#!/bin/sh", *(f"#SBATCH {one}" for one in directives), "true"])
    script = read_script(text.encode(), "job.sh")
    line = arguments.read_words(shlex.split(typed))
    given = arguments.merged(script.given, arguments.of_variables(env), line.given)
    caller = Caller("/project", "login", 0o22, env, "ada", {"STACK": -1, "NOFILE": 99}, as_slurm)
    return Request(given, script, ["dir/job.sh"], caller)
