"""The passphrase that encrypts the keys of a cluster's authority on a server's disk."""

import os
import selectors
import shlex
import stat
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Protocol, cast

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import presence

#: Name of the systemd credential.
CREDENTIAL = "zlayerd.ca-passphrase"
#: Shortest and longest passphrase in bytes. PKCS #8 makes guesses cheap, so it has to be random:
#: 20 characters of base64 are 120 bits.
_BYTES_MIN, _BYTES_MAX = 20, 1000
#: Timeout of `passphrase_command` in seconds. A key management service needs about one.
_COMMAND_SECS = 60.0
#: Maximum output of the command in bytes: a passphrase plus trailing blank lines.
_OUTPUT_BYTES_MAX = 4096


@dataclass(frozen=True)
class Passphrase:
    """A passphrase and its origin, for messages. Its value is never printed."""

    value: bytes = field(repr=False)
    source: str


class PassphraseSource(Protocol):
    """The keys of the configuration's block `ca` that say where the passphrase is."""

    @property
    def passphrase_file(self) -> Path | None: ...  # noqa: D102
    @property
    def passphrase_command(self) -> str | None: ...  # noqa: D102


def read_passphrase(config: PassphraseSource) -> Passphrase | None:
    """Read the configured passphrase, or return None if the keys are not to be encrypted.

    Raises:
        IdentityError: it can't be read, others can read it, or it is too short.
    """
    if config.passphrase_file is not None:
        return _validate(_read_file(config.passphrase_file), str(config.passphrase_file))
    if config.passphrase_command is not None:
        return _validate(_run_command(config.passphrase_command), "ca.passphrase_command")
    credentials = os.environ.get("CREDENTIALS_DIRECTORY")
    if credentials and presence.exists(credential := Path(credentials) / CREDENTIAL):
        return _validate(_read_file(credential), str(credential))
    return None


def _read_file(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            # Group bits are allowed: systemd grants access by an ACL, which shows up in them.
            if os.fstat(file.fileno()).st_mode & stat.S_IRWXO:
                raise IdentityError(
                    f"{path}: other users can read this passphrase: chmod 600 {path}"
                )
            return file.read(_BYTES_MAX + 3)
    except OSError as error:
        raise IdentityError(f"{path}: the CA's passphrase: {error.strerror}") from error


def _run_command(command: str) -> bytes:
    what = f"ca.passphrase_command {shlex.split(command)[0]}"
    deadline = time.monotonic() + _COMMAND_SECS
    try:
        with subprocess.Popen(  # noqa: S603 - the operator's own command
            shlex.split(command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,  # Its stderr goes to this process's log.
        ) as process:
            try:
                printed = _read_limited(process, deadline)
                if len(printed) > _OUTPUT_BYTES_MAX:
                    raise IdentityError(
                        f"{what}: printed more than {_OUTPUT_BYTES_MAX} bytes: it must print only"
                        f" the passphrase, one line of at most {_BYTES_MAX} characters"
                    )
                code = process.wait(max(0, deadline - time.monotonic()))
            finally:
                process.kill()
    except OSError as error:
        raise IdentityError(f"{what}: {error.strerror}") from error
    except subprocess.TimeoutExpired:
        raise IdentityError(f"{what}: did not finish within {_COMMAND_SECS:g} s") from None
    if code != 0:
        raise IdentityError(f"{what}: exited with code {code}")
    return printed


def _read_limited(process: subprocess.Popen[bytes], deadline: float) -> bytes:
    """Read a command's output until it ends, or is longer than the limit."""
    printed, output = b"", cast("IO[bytes]", process.stdout)
    with selectors.DefaultSelector() as selector:
        selector.register(output, selectors.EVENT_READ)
        while len(printed) <= _OUTPUT_BYTES_MAX:
            if not selector.select(deadline - time.monotonic()):
                raise subprocess.TimeoutExpired(process.args, _COMMAND_SECS)
            if not (chunk := os.read(output.fileno(), _OUTPUT_BYTES_MAX)):
                break
            printed += chunk
    return printed


def _validate(content: bytes, source: str) -> Passphrase:
    value = content.rstrip(b"\r\n")
    if not _BYTES_MIN <= len(value) <= _BYTES_MAX or b"\n" in value:
        raise IdentityError(
            f"{source} holds no passphrase for the CA: expected one line of {_BYTES_MIN} to"
            f" {_BYTES_MAX} random characters, as `openssl rand -base64 32` prints it"
        )
    return Passphrase(value, source)
