"""The secrets of a backup that is restored, and their encryption for a new cluster."""

from pathlib import Path

from zlayer_native._bridge.backup import read_secrets
from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.secret_key import SecretKey
from zlayer_native.model.generated.admin import SecretRecord
from zlayer_native.model.generated.commands import SealedSecret


class RestoredSecrets:
    """The secrets of a backup, checked before the restore writes anything.

    Args:
        backup: the backup's file.
        authority: the old cluster's keys.
    """

    def __init__(self, backup: Path, authority: Authority | None) -> None:
        self._records = read_secrets(backup)
        self._key = None if authority is None else authority.secret_key
        #: Names of the secrets that can't be decrypted, and have to be stored again.
        self.lost = [
            record["name"]
            for record in self._records
            if not self._can_decrypt(record, record["value"])
        ]
        #: Whether a lost secret belongs to a job, and so can't be stored again.
        self.is_any_lost_for_job = any(
            record["value"].get("for_job") and not self._can_decrypt(record, record["value"])
            for record in self._records
        )
        #: Whether there are secrets, and the key decrypts none of them.
        self.are_all_lost = len(self.lost) == len(self._records) > 0

    def refusal(self, keys: Path | None) -> ConfigError:
        """Return the error for the secrets that the keys at this path, if any, can't decrypt."""
        cause = "no key" if keys is None else f"{keys} does not have the key"
        return ConfigError(
            f"{cause} for {len(self.lost)} of the backup's secrets: pass the old cluster's keys"
            " with --keys, or add --without-secrets and set the secrets again with `zlayerd"
            " secret put NAME`"
        )

    def under(self, key: SecretKey) -> list[SecretRecord]:
        """Return the secrets, with each readable one re-encrypted under the new cluster's key."""

        def resealed(record: SecretRecord, value: SealedSecret) -> SealedSecret:
            if self._key is None or not self._can_decrypt(record, value):
                return value
            name = record["name"]
            # Keep the id, because versions of services refer to a secret's value by it.
            return {**value, **key.seal(name, self._key.open(name, value)), "id": value["id"]}

        return [
            {
                **record,
                "value": resealed(record, record["value"]),
                "earlier": [resealed(record, value) for value in record["earlier"]],
            }
            for record in self._records
        ]

    def _can_decrypt(self, record: SecretRecord, value: SealedSecret) -> bool:
        try:
            return self._key is not None and self._key.open(record["name"], value) is not None
        except IdentityError:
            return False
