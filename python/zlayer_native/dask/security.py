"""The TLS key of one Dask cluster."""

from distributed import Security

from zlayer_native.system.shared_key import new_shared_key


def new_security() -> Security:
    """Return Dask's TLS settings with a new key and a self-signed certificate.

    `Security.temporary` is not used: its certificate becomes valid at this machine's current time,
    so a node whose clock is behind would reject it.
    """
    public, private = new_shared_key("dask-internal")
    roles = {
        f"tls_{role}_{part}": text
        for role in ("client", "scheduler", "worker")
        for part, text in (("cert", public), ("key", private))
    }
    return Security(require_encryption=True, tls_ca_file=public, **roles)
