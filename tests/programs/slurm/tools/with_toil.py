"""Prints the GPUs of a Toil job that asks for one. Arguments: Toil's options."""

import os

from toil.common import Toil
from toil.job import Job


def visible_gpus() -> str:
    return os.environ["CUDA_VISIBLE_DEVICES"]


if __name__ == "__main__":
    job = Job.wrapFn(visible_gpus, cores=1, memory="500M", disk="1M", accelerators=1)
    with Toil(Job.Runner.getDefaultArgumentParser().parse_args()) as toil:
        print(toil.start(job))
