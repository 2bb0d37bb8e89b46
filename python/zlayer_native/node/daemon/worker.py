"""`zlayerd worker`: the daemon of a worker."""

import asyncio
import threading
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from zlayer_native.node.daemon.worker_config import (
    WorkerConfig,
    read_in_subprocess,
    reread_in_subprocess,
)
lazy from zlayer_native.enrollment.registrar import SubprocessRegistrar, load_identity
lazy from zlayer_native.identity.hardening import forbid_core_dumps
lazy from zlayer_native.node.daemon import logs, loop, notify, stop_time
lazy from zlayer_native.node.daemon.live_config import LiveConfig
lazy from zlayer_native.node.daemon.log_queue import queued_stderr
lazy from zlayer_native.node.worker.agent import Agent
lazy from zlayer_native.system.processes import own_package, soft_limits
lazy from zlayer_native.system.supervision import background_tasks, restarted, start

#: Extension of systemd's start timeout after each failed enrolment; attempts are 15 s apart.
_STILL_STARTING_SECS = 120.0


def run_worker(arguments: Sequence[str]) -> None:
    """Run a worker until it is stopped.

    Args:
        arguments: the words after `zlayerd worker`.
    """
    config = read_in_subprocess(arguments)
    reread = partial(reread_in_subprocess, arguments)
    with queued_stderr():
        _run(config, LiveConfig(config.values, config.file, reread, dict))


def _run(config: WorkerConfig, live: LiveConfig[Mapping[str, Any]]) -> None:
    logs.configure(config.values["log.level"], config.values["log.format"])
    own_package.keep(config.settings.data_dir / "worker-package")
    soft_limits.remember()
    forbid_core_dumps(keep_hard_limit=True)

    keep_replicas = threading.Event()

    async def work(stopping: asyncio.Event) -> None:
        folder = config.settings.identity_dir
        registrar = SubprocessRegistrar(config.settings.servers, folder)
        agent = Agent(
            config.settings,
            registrar=registrar,
            on_wait=_report_enrol_retry,
            on_change=lambda: _report_state(agent),
            load_identity=lambda: load_identity(folder, registrar.enrolled or config.identity),
        )
        membership = start(agent.run(), "membership")
        signal = start(stopping.wait(), "signal")

        @restarted("systemd's watchdog")
        async def feed_watchdog() -> None:
            await notify.feed_watchdog(agent.core_answers)

        try:
            async with background_tasks(feed_watchdog()):
                await asyncio.wait({membership, signal}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            notify.stopping()
            signal.cancel()
        if keep_replicas.is_set():
            agent.keep_replicas()
        membership.cancel()
        guard_folder = config.settings.data_dir / "worker" / "services"
        async with background_tasks(stop_time.extend_stop(guard_folder)):
            await asyncio.wait({membership})
        if not membership.cancelled():
            membership.result()

    loop.run(work, live.reload, keep=keep_replicas.set, is_busy=False)


def _report_enrol_retry(error: Exception) -> None:
    """Report a failed try to enrol, and ask systemd for more time."""
    notify.still_starting(_STILL_STARTING_SECS)
    notify.status(f"enrolling: {error}")


def _report_state(agent: Agent) -> None:
    """Report the worker's state; it is ready once it has an identity."""
    state = agent.state()
    detail = (
        f" to {state.server}" if state.server else f": {state.last_error or 'for the first time'}"
    )
    notify.ready(f"node {state.node_id}, {state.phase}{detail}")
