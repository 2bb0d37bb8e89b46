"""References of container images, as Docker reads them."""

import re

#: Timeout of a tag look-up, in seconds.
IMAGE_LOOKUP_SECS = 30

#: The architectures that nodes report, where images have other names for them.
NODE_ARCHES = {"amd64": "x86_64", "arm64": "aarch64", "386": "i686", "arm": "armv7l"}

_LABEL = r"[a-zA-Z0-9][a-zA-Z0-9-]*"
_PART = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_REFERENCE = (
    rf"(?:(?P<registry>{_LABEL}(?:\.{_LABEL})+(?::\d+)?|{_LABEL}:\d+|localhost)/)?"
    rf"(?P<path>{_PART}(?:/{_PART})*)(?::(?P<tag>\w[\w.-]{{0,127}}))?"
    r"(?:@(?P<digest>sha256:[0-9a-f]{64}))?"
)
#: Maximum characters of an image reference; the same limit as in the core.
_CHARACTERS_MAX = 456


def is_on_loopback(reference: str) -> bool:
    """Whether an image's registry is on loopback, where it may do without TLS."""
    return bool(re.match(r"(localhost|127(\.\d+){3})(:\d+)?/", reference))


def for_podman(reference: str, digest: str | None = None) -> str:
    """Return a reference with its registry, and with a digest or else a tag.

    Podman would complete a short name by each node's own settings.

    Raises:
        ValueError: the text is not an image reference.
    """
    match = len(reference) <= _CHARACTERS_MAX and re.fullmatch(_REFERENCE, reference, re.ASCII)
    if not match:
        raise ValueError("not the reference of an image")
    name = f"{match['registry'] or 'docker.io'}/{match['path']}"
    digest = match["digest"] or digest
    return f"{name}@{digest}" if digest else f"{name}:{match['tag'] or 'latest'}"
