"""Turns a project's launch into services and jobs, and into what the user has to know."""

import re
import shlex
from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import Any

from zlayer_native.model.documents.env_files import secret_name
from zlayer_native.model.scalars.kept_paths import kept_volume
from zlayer_native.model.workload.variables import GIVEN_PREFIXES
from zlayer_native.scaffolding import packages
from zlayer_native.scaffolding.data_files import DataFiles
from zlayer_native.scaffolding.databases import find_servers, is_database_url
from zlayer_native.scaffolding.front_end import find_missing_assets
from zlayer_native.scaffolding.launch import ROOT, Command, listed
from zlayer_native.scaffolding.programs import main_launch, procfile_command
from zlayer_native.scaffolding.project import Project
from zlayer_native.scaffolding.python_version import choose_python
from zlayer_native.scaffolding.variables import reads_in

#: The most files with syntax errors that are named.
_PROBLEMS_MAX = 10
#: Variables that a replica has anyway.
_PROVIDED = re.compile(rf"HOME|PATH|USER|(?:{'|'.join(GIVEN_PREFIXES)}|REPLICA_|TASK_|VOLUME_).*")
_MIGRATES = re.compile(r"\b(?:migrate|upgrade)\b")


class Plan:
    """The documents of a project's first file.

    Attributes:
        launch: the project's main program.
        main: the keys of its service or job. `exec` is empty if the user has to fill it in.
        others: the documents that take their settings from `main`.
        notes: what was guessed.
        warnings: what will probably go wrong.
        steps: what the user has to do before `apply`.
        env_file: the `.env` whose variables the documents replace, if any.

    Raises:
        ConfigError: a file of the project can't be read.
    """

    def __init__(self, project: Project, *, is_job: bool) -> None:
        self._project = project
        self.launch = launch = main_launch(project, is_job=is_job)
        #: The files that the program may import.
        self._used = (
            project.modules.reached_from(launch.source) if launch.source else project.sources
        )
        self._settings = launch.settings or self._used
        self.main: dict[str, Any] = {"name": project.name, **({"kind": "job"} if is_job else {})}
        self.main["artifact"] = "."
        self.others: list[dict[str, Any]] = []
        self.notes: list[str] = []
        self.warnings = [*launch.warnings]
        if launch.rivals and launch.command:
            paths = listed(source.path for source in launch.rivals)
            self.warnings.append(f"there is also an app in {paths}: change `exec` if you meant it")
        self.steps: list[str] = []
        self._env = dict(launch.env)
        self._add_packages()
        folders = packages.folders_around(launch.source)
        env_file = next((item / ".env" for item in folders if project.has(item / ".env")), None)
        given = project.variables(env_file) if env_file else {}
        self.env_file = env_file
        self._data = self._find_data(given)
        self._add_data(is_job=is_job)
        self._add_variables(env_file, given)
        self._add_commands(is_job=is_job)
        problems = filter(None, (source.problem for source in project.sources))
        self.warnings += [item for item in problems if item not in self.warnings][:_PROBLEMS_MAX]

    def _add_packages(self) -> None:
        project, launch = self._project, self.launch
        declared = packages.find_packages(project, launch.source)
        needed = [*launch.packages]
        if not declared.lines:
            used = project.sources if launch.settings else self._used
            known, unknown = packages.imported_packages(project, used)
            needed += known
            if unknown:
                self.warnings.append(
                    f"the code imports {listed(unknown)}: list the packages in `requirements`"
                )
        python = choose_python(project, packages.folders_around(launch.source), declared.file)
        wish = python.wish
        missing = packages.missing_packages(declared, needed)
        missing += packages.used_dev_packages(project, declared, self._settings, needed)
        missing += packages.old_setuptools(project, declared, wish)
        if declared.file:
            self.main["requirements"] = str(declared.file)
            self.main |= {"extra_requirements": missing} if missing else {}
            added = f", plus {listed(missing)}" if missing else ""
            self.notes.append(f"packages: {declared.lock or declared.file}{added}")
        elif missing or wish:
            self.main["requirements"] = missing
            self.notes += [f"packages: the newest {listed(missing)}"] if missing else []
        self.main |= {"python_version": python.version} if python.version else {}
        self.notes += [f"Python: {wish.version}, from {wish.file}"] if wish else []
        self.warnings += packages.unused_files(project, launch.source, declared)
        self.warnings += python.warnings

    def _find_data(self, given: dict[str, str]) -> DataFiles:
        project, launch = self._project, self.launch
        # Django imports its apps by their names in the settings.
        sources = project.sources if launch.settings else self._used
        folder = launch.command.start_folder if launch.command else ROOT
        return DataFiles(project, sources, self._settings, folder, given)

    def _add_data(self, *, is_job: bool) -> None:
        """Keep the files that hold data, and warn of the databases that this file can't provide."""
        data = self._data
        self._env |= data.variables
        # The files that a task writes are its results, which its node keeps anyway.
        if kept := data.to_keep(has_uploads=self.launch.has_local_uploads and not is_job):
            self.main["keep"] = sorted(kept)
            paths = listed(f"{path} ({place})" for path, place in kept.items())
            self.notes.append(f"kept in the volume {kept_volume(self._project.name)}: {paths}")
        if data.unlocated:
            self.notes.append(
                f"the SQLite database of {data.unlocated[0]} is not kept yet, because its path is"
                " unknown or outside this folder"
            )
        for server, place in find_servers(self._settings):
            # Beside SQLite, another SQL database is an alternative.
            if server in ("MongoDB", "Redis") or not data.has_sqlite:
                self.warnings.append(f"{place} uses {server}, which this file does not start")

    def _add_variables(self, env_file: PurePosixPath | None, given: dict[str, str]) -> None:
        """Take the variables of `.env`, and those that the code needs, from secrets."""
        name = self._project.name
        reads = [read for source in self._settings for read in reads_in(source)]
        if given.get("DJANGO_SETTINGS_MODULE"):
            self._env.pop("DJANGO_SETTINGS_MODULE", None)
        if replaced := [variable for variable in given if variable in self._env]:
            self.notes.append(f"set by this file, and not by {env_file}: {listed(replaced)}")

        def is_open(variable: str) -> bool:
            return variable not in self._env and not _PROVIDED.fullmatch(variable)

        stored = [variable for variable in given if given[variable] and is_open(variable)]
        self._env |= {
            variable: "" for variable in given if not given[variable] and is_open(variable)
        }
        if stored:
            file = shlex.quote(str(env_file))
            self.steps.append(
                f"store the variables: `zlayerd secret put --from-env {file} --prefix {name}`"
            )
        for read in reads:
            is_required = read.is_required or (is_database_url(read) and not self._data.has_sqlite)
            if is_required and is_open(read.name) and read.name not in stored:
                stored.append(read.name)
                self.steps.append(
                    f"{read.source.place(read.node)} needs {read.name}:"
                    f" `zlayerd secret put {secret_name(name, read.name)}`"
                )
        unset = [read.name for read in reads if read.default is None and is_open(read.name)]
        if unset := [variable for variable in dict.fromkeys(unset) if variable not in stored]:
            self.notes.append(f"not set, but read by the code: {listed(unset)}")
        self.main |= {"env": self._env} if self._env else {}
        if stored:
            self.main["env_from_secret"] = {item: secret_name(name, item) for item in stored}
        if self.launch.files:
            self.main["files"] = {file: {"text": text} for file, text in self.launch.files.items()}

    def _add_commands(self, *, is_job: bool) -> None:
        launch = self.launch
        processes = {} if is_job else dict(self._project.processes)
        own_line = processes.get(launch.process, "")
        release = processes.get("release", "")
        before: list[Command] = []
        needs = [self._add_other("release", procfile_command(release), "job")] if release else []
        if launch.migration and not _MIGRATES.search(own_line):
            if self._data.unlocated:  # A job would migrate a copy of its own.
                before.append(launch.migration)
            elif not _MIGRATES.search(release):
                needs.append(self._add_other("migrate", launch.migration, "job"))
        healthy_within = launch.healthy_within
        build = self._front_end_build() if launch.port is not None else []
        if launch.assets and "collectstatic" not in own_line:
            # A build runs only once, but does not get the variables that the settings may read.
            if any(map(reads_in, self._settings)):
                before.append(launch.assets)
                healthy_within = "1m"
            else:
                build.append(launch.assets)
        self.main |= {"build": build[-1].after(build[:-1])} if build else {}
        self.notes += [f"build: {step}" for step in build]
        self.notes += [f"at each start: {step}" for step in before]
        self.main["exec"] = launch.command.after(before) if launch.command else []
        self.main |= {"needs": needs} if needs else {}
        if launch.port is not None:
            self.main |= {"ports": {"http": launch.port}, "health": dict(launch.health)}
            self.main["update"] = {"healthy_for": "3s", "healthy_within": healthy_within}
        for kind, line in processes.items():
            if kind not in (launch.process, "release", "web"):
                self._add_other(kind, procfile_command(line), "service", needs)

    def _front_end_build(self) -> list[Command]:
        """Return the commands that build missing scripts and style sheets, and warn of those."""
        missing = find_missing_assets(self._project, self._settings)
        if missing is None:
            return []
        advice = (
            f"`build` makes it, so the workers need {missing.tool}"
            if missing.build
            else "make it with `build`, or if git ignores it, write !PATH into .zlayerignore"
        )
        self.warnings.append(f"{missing.example}, which the workers don't get: {advice}")
        return [*missing.build]

    def _add_other(
        self, suffix: str, command: Command, kind: str, needs: Iterable[str] = ()
    ) -> str:
        name = f"{self._project.name}-{suffix}"
        while any(other["name"] == name for other in self.others):
            name += "2"
        document: dict[str, Any] = {"name": name, **({"kind": kind} if kind == "job" else {})}
        document |= {"settings_from": self._project.name, "exec": command.after()}
        if _uses_port(command):
            document |= {"ports": {"http": "auto"}, "env": {"PORT": "${PORT_HTTP}"}}
        document |= {"needs": [*needs]} if needs else {}
        if kind == "service":  # A Procfile does not say which of its commands are one-off.
            document["replicas"] = 0
            self.steps.append(f"if `{command}` should run all the time, give {name} `replicas: 1`")
        self.others.append(document)
        self.notes.append(f"{kind} {name}{', not started' * (kind == 'service')}: {command}")
        return name


def _uses_port(command: Command) -> bool:
    return bool(re.search(r"\$\{?PORT(?:_HTTP)?\b", str(command)))
