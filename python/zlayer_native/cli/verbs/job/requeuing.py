"""`zlayerd job requeue`."""

from zlayer_native.cli import options
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.job import display
from zlayer_native.cli.verbs.job.lookup import Force, Name, Run, Tasks, tasks_field


def requeue(
    remote: ChangingRemote,
    name: Name,
    task: Tasks = None,
    run: Run = None,
    force: Force = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Stop running tasks, and start them again without using a retry.

    A gang starts again as a whole. For tasks that have failed, use `zlayerd job retry`.

    Examples:
        zlayerd job requeue train
        zlayerd job requeue shards --task 3,5-7
    """
    body = tasks_field(task)
    if run is not None:
        body["run"] = run
    with remote.connect() as api:
        response = api.jobs_requeue(name, body, force=force)
    display.change(
        output_format, response, f"{name}: requeued running tasks of run {response['run']}"
    )
