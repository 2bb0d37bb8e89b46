"""Files that released versions have written on machines; every later one reads them.

`python -m tests.contract.golden_files NAME` writes a set of this version into `golden/files/NAME`,
for a release that changes one of the formats. A set that is there is never changed. Its keys are
those of a test's CA.
"""

import shutil
import sys
from pathlib import Path

from zlayer_native.api.security.auth import ApiToken, ApiTokens, Scope
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import SignedClaims
from zlayer_native.identity.keys import key_pem, new_key
from zlayer_native.identity.store import Identity, IdentityStore

FOLDER = Path(__file__).with_name("golden") / "files"

CLUSTER = "zl-golden"
NODE = 1000
SECRET = "zlapi_golden"
CREATED_S = 1_800_000_000
CLAIMS = SignedClaims(
    cluster_id=CLUSTER,
    jti="0123456789abcdef" * 2,
    created_s=CREATED_S,
    expires_s=CREATED_S + 3600,
    uses_max=20,
    labels={"zone": "eu-1"},
    labels_allowed=("disk", "gpu"),
)


def sets() -> list[Path]:
    """The sets of files, oldest first."""
    return sorted(FOLDER.iterdir())


def copy_private(kept: Path, to: Path) -> Path:
    """Copy a set as it stood on a machine: git keeps no modes."""
    shutil.copytree(kept, to)
    for path in (to, *to.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
    return to


def write(folder: Path) -> None:
    """Write every file of a server and of a worker into a new folder."""
    folder.mkdir(parents=True)
    authority = Authority.create(folder / "cluster", CLUSTER)
    key = new_key()
    certificate = authority.sign_worker(
        NODE,
        key.public_key(),
        serial=profiles.new_serial(),
        not_after=authority.worker_not_after(),
    )
    identity = Identity.of(
        profiles.pem(certificate).decode(), key_pem(key).decode(), authority.ca_pem
    )
    IdentityStore(folder / "identity").save(identity)
    tokens = ApiTokens([ApiToken.of_secret(SECRET, name="ops", scope=Scope.OPERATE)])
    (folder / "api-tokens.json").write_text(tokens.to_json(), encoding="utf-8")
    (folder / "join.token").write_text(
        authority.token_signer.issue(CLAIMS) + "\n", encoding="utf-8"
    )


if __name__ == "__main__":
    write(FOLDER / sys.argv[1])
