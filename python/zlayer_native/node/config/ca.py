"""The block `ca`: how the keys of the cluster's CA are kept on this server's disk."""

from typing import Self

from pydantic import model_validator

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.validation.fields import CommandOrNull, FilePathOrNull
from zlayer_native.model.validation.model import Model


@registry.block("the block ca")
class CaConfig(Model):
    """Settings of the cluster's CA: with a passphrase its keys are encrypted on this server's disk.

    If neither setting is given, the systemd credential `zlayerd.ca-passphrase` is used if present.

    Attributes:
        passphrase_file: file that contains the passphrase.
        passphrase_command: command that prints the passphrase, such as the client of a key
            management service. Arguments are quoted as in a shell, but no shell is run.
    """

    passphrase_file: FilePathOrNull = None
    passphrase_command: CommandOrNull = None

    @model_validator(mode="after")
    def _check_source(self) -> Self:
        if self.passphrase_file is not None and self.passphrase_command is not None:
            problem = field_error(
                "there are two passphrases", "one of the two keys", sibling="passphrase_file"
            )
            raise field_errors([(("passphrase_command",), problem)])
        return self
