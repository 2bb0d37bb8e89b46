"""The only importer of the Rust core. Private: use `zlayer_native`'s public names.

A twin file for each file of `rust/zlayer-py`: `backup`, `errors`, `lease`, `load`, `selector`,
`server` and `session`; `fork` is for forked children, `interpreter` for several interpreters in one
process. What crosses as JSON has its types beside them: `server_options`, `commands`, `admin`,
`views`, `services`, `spec` and `client_requests`. Each is imported by its own name: a worker needs
few of them.
"""

import zlayer_native._bridge.interpreter  # Refuses any but the main interpreter.

# isort: split
import zlayer_native._bridge.fork  # noqa: F401  (registers what a forked child does)
