"""Import aliases for modules that have moved since an earlier release.

Programs have imported some of them, pickles name them, and a worker that was started before an
upgrade of the package starts its helper programs by these names. An old name gives the same
module object as the new one. This module imports nothing but `sys`, as it is always loaded.
"""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import CodeType, ModuleType

_PACKAGE = "zlayer_native."

#: Old and new module names, relative to the package. A submodule moves with its package, unless it
#: has its own row.
MOVED = {
    "_bridge.coordination": "model.coordination",
    "_bridge.generated": "model.generated",
    "_bridge.values": "model.values",
    "_process_bound": "system.process_bound",
    "api.access": "api.security.access",
    "api.actor": "api.security.actor",
    "api.answers": "api.messages.answers",
    "api.audit": "api.security.audit",
    "api.auth": "api.security.auth",
    "api.caller": "api.security.caller",
    "api.catching_up": "api.token_catch_up",
    "api.compat": "api.messages.compat",
    "api.consistency": "api.messages.consistency",
    "api.etag": "api.messages.etag",
    "api.fields": "api.messages.fields",
    "api.links": "api.messages.links",
    "api.messages.resuming": "api.messages.resume_position",
    "api.needed_grants": "api.security.needed_grants",
    "api.operations.logs.piece_runs": "api.operations.logs.response_splitting",
    "api.operations.observing": "api.operations.node_observations",
    "api.parsing": "api.messages.parsing",
    "api.problem": "api.messages.problem",
    "api.prometheus": "api.messages.prometheus",
    "api.resuming": "api.messages.resuming",
    "api.sessions": "api.security.sessions",
    "api.stream_limits": "api.security.stream_limits",
    "api.workloads": "api.messages.workloads",
    "api_client": "client.http",
    "api_client.paths": "client.generated.paths",
    "api_client.token_lookup": "cli.token_lookup",
    "applications": "model.applications",
    "bench.leftovers": "node.temporary.leftovers",
    "bench.local_cluster": "node.temporary.local_cluster",
    "bench.local_daemons": "node.temporary.local_daemons",
    "bench.settling": "node.temporary.settling",
    "bench.waiting": "node.temporary.waiting",
    "cli.habits": "cli.foreign_commands",
    "client.apply.choosing": "client.apply.only_option",
    "client.http.paths": "client.generated.paths",
    "cluster": "node.cluster",
    "cluster.application": "model.views.applied",
    "cluster.backend": "client.library.backend",
    "cluster.connection": "client.library.connection",
    "cluster.election": "client.coordination.election",
    "cluster.endpoints": "client.library.endpoints",
    "cluster.events": "client.library.events",
    "cluster.health": "model.views.health",
    "cluster.jobs": "model.views",
    "cluster.jobs.access": "client.library.jobs",
    "cluster.jobs.model": "model.views.jobs",
    "cluster.jobs.queue_model": "model.views.queue",
    "cluster.known_values": "client.coordination.known_values",
    "cluster.kv": "client.coordination.kv",
    "cluster.lifetime": "client.coordination.lifetime",
    "cluster.local": "api.operations.local_backend",
    "cluster.lock": "client.coordination.lock",
    "cluster.model": "model.views.nodes",
    "cluster.replica": "model.views.replica",
    "cluster.secrets": "client.library.secrets",
    "cluster.service_model": "model.views.services",
    "cluster.service_output": "client.library.service_output",
    "cluster.service_watch": "client.library.service_watch",
    "cluster.services": "client.library.services",
    "cluster.volumes": "client.library.volumes",
    "cluster.workloads": "client.library.workloads",
    "config": "node.config",
    "config.addresses": "model.scalars.addresses",
    "config.data_dir": "system.files.data_dir",
    "config.durations": "model.scalars.durations",
    "config.fields": "model.validation.fields",
    "config.grants": "model.scalars.grants",
    "config.labels": "model.scalars.labels",
    "config.model": "model.validation.model",
    "config.projects": "model.scalars.projects",
    "config.readers": "model.readers",
    "config.reporting": "model.reporting",
    "config.sizes": "model.scalars.sizes",
    "daemon": "node.daemon",
    "enroll": "node.enroll",
    "enroll.address_race": "system.network.address_race",
    "following": "client.following",
    "identity": "node.identity",
    "identity.files": "system.files.private_files",
    "identity.modes": "system.files.modes",
    "identity.secret_key": "api.operations.secret_key",
    "identity.token_file": "system.files.token_file",
    "inside": "client.inside",
    "inside.archives": "system.archives.unpacking",
    "inside.left_out": "system.archives.left_out",
    "inside.listing": "system.archives.listing",
    "inside.packing": "system.archives.packing",
    "inside.tar_messages": "system.archives.tar_messages",
    "inside.whole_file": "system.files.whole_file",
    "jobs": "model.jobs",
    "jobs.output": "api.operations.logs.run_output",
    "jobs.output_part": "model.output.run_part",
    "jobs.output_reader": "model.output.run_reader",
    "jobs.restarts": "model.output.restarts",
    "log": "system.log",
    "log_level": "system.log_level",
    "machine": "system.machine",
    "machine.folders": "system.files.folders",
    "machine.interpreter": "system.processes.interpreter",
    "machine.kernel": "replicas.kernel",
    "machine.profile": "node.enroll.profile",
    "machine.proxies": "system.network.proxies",
    "machine.soft_limits": "system.processes.soft_limits",
    "model.jobs.only": "model.jobs.task_selection",
    "node.cluster.certificates": "node.serving.certificates",
    "node.cluster.modes.static_api": "node.serving.static_api",
    "node.cluster.peer_notes": "node.serving.peer_notes",
    "node.config.since": "node.config.key_versions",
    "node.config.texts": "node.config.text_values",
    "node.daemon.addresses": "node.serving.addresses",
    "node.daemon.admin_token": "node.serving.admin_token",
    "node.daemon.api_ports": "node.serving.api_ports",
    "node.daemon.http": "node.serving.http",
    "node.daemon.membership_watch": "node.serving.membership_watch",
    "node.daemon.refusal_summary": "node.serving.refusal_summary",
    "node.setup.mounts": "system.machine.fstab",
    "node.setup.set_aside": "node.setup.former_member_files",
    "node.setup.standing": "node.setup.rejoin_decision",
    "operations": "api.operations",
    "process": "system.processes",
    "process.addresses": "node.serving.addresses",
    "process.free_ports": "node.temporary.free_ports",
    "process.limited_input": "system.files.limited_input",
    "process.new_file": "system.files.new_file",
    "process.option_variables": "node.config.option_variables",
    "process.repeated_options": "node.config.repeated_options",
    "process.reserved_ports": "node.temporary.reserved_ports",
    "process.suggested": "model.text.suggested",
    "process.text": "model.text.text",
    "remote": "client.remote",
    "replicas.assignment": "replicas.attached.assignment",
    "replicas.attached_driver": "replicas.attached.attached_driver",
    "replicas.attached_replica": "replicas.attached.attached_replica",
    "replicas.attended": "replicas.guarded.attended",
    "replicas.backoff": "replicas.attached.backoff",
    "replicas.guard_driver": "replicas.guarded.guard_driver",
    "replicas.guard_spec": "replicas.guarded.guard_spec",
    "replicas.guarded.attended": "replicas.guarded.assisted_lanes",
    "replicas.guarded.lane_facts": "replicas.guarded.lane_resume_file",
    "replicas.handler_call": "replicas.attached.handler_call",
    "replicas.host_paths": "replicas.storage.host_paths",
    "replicas.https_probe": "replicas.guarded.https_probe",
    "replicas.identities": "replicas.supplying.identities",
    "replicas.leftovers": "replicas.guarded.leftovers",
    "replicas.logs": "replicas.guarded.logs",
    "replicas.needs": "replicas.supplying.needs",
    "replicas.network.keeper": "replicas.network.map_poller",
    "replicas.preparer": "replicas.supplying.preparer",
    "replicas.preparing.web": "replicas.preparing.http_get",
    "replicas.reach": "replicas.trusted_symlinks",
    "replicas.roots": "replicas.supplying.roots",
    "replicas.secrets": "replicas.supplying.secrets",
    "replicas.storing": "replicas.task_uploads",
    "replicas.volume_archive": "replicas.storage.volume_archive",
    "replicas.volume_disk": "replicas.storage.volume_disk",
    "replicas.volume_store": "replicas.storage.volume_store",
    "replicas.volumes": "replicas.storage.volumes",
    "services": "model.services",
    "services.allow": "model.workload.allow",
    "services.artifact": "model.workload.artifact",
    "services.blocks": "model.workload.blocks",
    "services.credentials": "model.packing.credentials",
    "services.cursors": "api.operations.logs.cursors",
    "services.documents": "model.documents.documents",
    "services.env_files": "model.documents.env_files",
    "services.fields": "model.workload.fields",
    "services.file_names": "model.packing.file_names",
    "services.file_vars": "model.documents.file_vars",
    "services.files": "model.workload.files",
    "services.ignoring": "model.packing.ignoring",
    "services.image": "model.workload.image",
    "services.image_reference": "model.scalars.image_reference",
    "services.inputs": "model.workload.inputs",
    "services.lines": "model.output.lines",
    "services.local_files": "model.documents.local_files",
    "services.messages": "model.workload.messages",
    "services.missing_logs": "model.output.missing_logs",
    "services.output": "api.operations.logs.service_output",
    "services.output_reader": "model.output.service_reader",
    "services.packing": "model.packing.packing",
    "services.piece_runs": "api.operations.logs.piece_runs",
    "services.private_parts": "model.workload.private_parts",
    "services.replica_output": "api.operations.logs.replica_output",
    "services.repository": "model.packing.repository",
    "services.requirements": "model.workload.requirements",
    "services.requirements_file": "model.workload.requirements_file",
    "services.selection": "model.packing.selection",
    "services.spellings": "model.workload.spellings",
    "services.streamed_logs": "api.operations.logs.streamed_logs",
    "services.text_files": "model.readers.text_files",
    "services.units": "model.scalars.units",
    "services.variables": "model.workload.variables",
    "services.volumes": "model.workload.volumes",
    "services.workload": "model.workload.workload",
    "streams": "model.streams",
    "streams.opening": "api.operations.opening",
    "suggestion": "model.text.suggestion",
    "supervision": "system.supervision",
    "system.files.xattrs": "_bridge.syscalls",
    "system.machine.kernel": "replicas.kernel",
    "text_table": "model.text.text_table",
    "time_limits": "system.time_limits",
    "verdicts": "model.views.verdicts",
    "worker": "node.worker",
}


def new_name(old: str) -> str:
    """Return a module's current name, relative to the package; unchanged if it has not moved."""
    head, tail = old, ""
    while head and head not in MOVED:
        head, _, last = head.rpartition(".")
        tail = f".{last}{tail}"
    return new_name(MOVED[head] + tail) if head else old  # It may have moved again.


class MovedModules:
    """Import finder and loader that resolves old module names.

    It has to come first in `sys.meta_path`: the ordinary finder would load a second copy of a file
    below a package that has moved.
    """

    def find_spec(self, name: str, *_: object) -> "ModuleSpec | None":
        """Return a module spec for an old name, or None for any other name."""
        if not name.startswith(_PACKAGE) or (new := self._target(name)) == name:
            return None
        from importlib.util import find_spec, spec_from_loader

        if (spec := find_spec(new)) is None:
            return None
        is_package = spec.submodule_search_locations is not None
        return spec_from_loader(name, self, origin=spec.origin, is_package=is_package)  # type: ignore[arg-type]

    def create_module(self, _: "ModuleSpec") -> None:
        """Let Python make the placeholder that `exec_module` replaces."""

    def exec_module(self, module: "ModuleType") -> None:
        """Register the current module under its old name."""
        from importlib import import_module

        sys.modules[module.__name__] = import_module(self._target(module.__name__))

    def get_code(self, name: str) -> "CodeType":
        """Return the current module's code, for `python -m`."""
        from importlib.util import find_spec

        new = self._target(name)
        return find_spec(new).loader.get_code(new)  # type: ignore[union-attr, no-any-return]

    @staticmethod
    def _target(name: str) -> str:
        return _PACKAGE + new_name(name.removeprefix(_PACKAGE))


def install() -> None:
    """Make the old names importable."""
    sys.meta_path.insert(0, MovedModules())
