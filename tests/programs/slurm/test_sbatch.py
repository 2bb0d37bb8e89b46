"""`zlayerd sbatch` on a real cluster, without Slurm."""

import codecs
import json
import os
import pwd
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.projects.team import Person, team
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.programs.slurm import scenarios
from tests.programs.slurm.submitting import submitted
from zlayer_native.errors import ZLayerError
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

Site = tuple[TemporaryCluster, Person]


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with team() as found:
        yield found


@pytest.fixture
def admin(site: Site, root: Path, monkeypatch: pytest.MonkeyPatch) -> Person:
    monkeypatch.chdir(root)
    return site[1]


def stored(person: Person) -> set[str]:
    lists = (person.ask("GET", kind)["items"] for kind in ("jobs", "secrets"))
    return {one["name"] for items in lists for one in items}


@pytest.mark.parametrize("name", scenarios.RECORDED)
def test_a_script_gives_the_result_recorded_under_slurm(
    name: str, site: Site, tmp_path: Path
) -> None:
    found = scenarios.outcome(name, tmp_path / "work", scenarios.our_variables(site[0]))
    assert found == scenarios.RECORDED[name]


def test_a_members_variables_are_stored_as_a_secret_and_removed_with_the_job(
    admin: Person, root: Path
) -> None:
    account = pwd.getpwnam("nobody") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())
    shutil.chown(root, account.pw_uid)
    settings = ("--user", account.pw_name, "--allow-path", str(root))
    assert admin.cli("project", "create", "lab", *settings)[0] == 0
    ada, bob = admin.invite("ada", "lab"), admin.invite("bob", "lab")
    lines = ["#!/bin/sh", "#SBATCH -o out", "# in-the-script", 'echo "$KEY"; id -un; env >env', ""]
    Path("job.sh").write_bytes(codecs.BOM_UTF8 + "\r\n".join(lines).encode())
    key = "hunter2 ${HOME} $(touch ran)"
    code, printed = ada.cli("sbatch", "--wait", "job.sh", KEY=key, COPY=ada.secret)
    assert code == 0, printed
    assert "the variable 'COPY' is not passed on" in printed
    assert Path("out").read_text() == f"{key}\n{account.pw_name}\n"
    assert ada.secret.encode() not in Path("env").read_bytes()

    number, *secrets = sorted(stored(ada))
    assert len(secrets) == 3
    paths = (f"jobs/{number}", "secrets", "cluster/events")
    shown = json.dumps([ada.ask("GET", path) for path in paths])
    assert "hunter2" not in shown
    assert "in-the-script" not in shown
    for secret in secrets:
        with pytest.raises(ZLayerError, match="another owner"):
            bob.run("peek", "true", files={"plan": {"secret": secret}})
    code, printed = ada.cli("sbatch", "-D", "/", "job.sh")
    assert (code, printed.partition("error: ")[2][:9]) == (1, "--chdir: "), printed
    ada.api.jobs.remove(number)
    eventually(lambda: not stored(ada), within=PATIENCE, what=lambda: f"{stored(ada)} are gone")


def test_scripts_share_their_owners_variables_and_20000_of_them_fit(admin: Person) -> None:
    admin.ask("POST", "projects", {"name": "flow", "allow_paths": [str(Path.cwd())]})
    kim, lee = admin.invite("kim", "flow"), admin.invite("lee", "flow")
    files = []
    for person, step in ((kim, "a"), (kim, "b"), (lee, "c")):
        words = (f"--export=ALL,STEP={step}", "-o", step, "--wrap", "echo $STEP $SHARED")
        number = submitted(person, *words, SHARED="same", OLDPWD=f"/{step}")
        job = person.api.jobs.wait(number, LONG_PATIENCE).job
        assert Path(step).read_text() == f"{step} same\n"
        assert 20_000 * len(json.dumps(job_to_spec(job))) < 50 << 20, "half of all declarations"
        files.append(job.files)
    shared = [{name for name in other if other[name] == files[0][name]} for other in files[1:]]
    assert shared == [{"sbatch", "variables"}, set()]


def test_the_queue_shows_the_name_in_place_of_the_launcher(admin: Person) -> None:
    number = submitted(admin, "-J", "longsim", "--wrap", "sleep 900")
    shown = admin.cli("queue")[1]
    admin.api.jobs.remove(number)
    assert " sbatch longsim " in shown


def test_a_script_that_is_refused_stores_nothing(admin: Person) -> None:
    Path("job.sh").write_text("#!/bin/sh\n#SBATCH -d afterok:999999999\ntrue\n")
    before = stored(admin)
    code, printed = admin.cli("sbatch", "job.sh")
    assert (code, "job.sh:2: --dependency: there is no job 999999999" in printed) == (1, True)
    assert stored(admin) <= before


def test_a_folder_that_the_node_lacks_is_named_and_an_edit_changes_nothing(admin: Person) -> None:
    Path("job.sh").write_text("#!/bin/sh\necho as submitted >ran\n")
    number = submitted(admin, "--chdir", "later", "job.sh")
    code, printed = admin.cli("job", "wait", number)
    assert code == 3
    assert f"{Path.cwd()}/later" in printed
    Path("job.sh").write_text("#!/bin/sh\necho edited >ran\n")
    Path("later").mkdir()
    admin.api.jobs.wait(admin.api.jobs.retry(number), LONG_PATIENCE)
    assert Path("later/ran").read_text() == "as submitted\n"
